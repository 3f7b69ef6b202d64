// Makes the CLI and its guard see the platform in SIMULATED_PLATFORM. Programs still start as on Linux.
import 'node:os';
import 'cross-spawn';

Object.defineProperty(process, 'platform', { value: process.env['SIMULATED_PLATFORM'] });
