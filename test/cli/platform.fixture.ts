// Makes the CLI and its guard see the platform in SIMULATED_PLATFORM. Programs still start as on Linux.

// These modules choose their implementation when they are loaded.
import 'node:os';
import '@swc/core';
import 'cross-spawn';

Object.defineProperty(process, 'platform', { value: process.env['SIMULATED_PLATFORM'] });
