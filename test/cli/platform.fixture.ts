// Makes the CLI and its guard see the platform in SIMULATED_PLATFORM. Programs still start as on Linux.

// Loads these modules before `process.platform` is replaced, because they choose a platform-specific implementation at load time.
import 'node:os';
import '@swc/core';
import 'cross-spawn';

Object.defineProperty(process, 'platform', { value: process.env['SIMULATED_PLATFORM'] });
