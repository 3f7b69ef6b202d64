// Nest 12 is ESM only. Some Node versions crash when an ES module is first reached through a require() while it is part
// of a cycle, as @nestjs/common and @nestjs/core are. These imports load them fully before nestlock calls require().
import { Logger } from '@nestjs/common';
import { ApplicationConfig, HttpAdapterHost, ModulesContainer } from '@nestjs/core';
import { addNest } from './nest/container/nest-copies.js';

addNest({ ApplicationConfig, HttpAdapterHost, ModulesContainer }, { Logger });
export * from './index.js';
