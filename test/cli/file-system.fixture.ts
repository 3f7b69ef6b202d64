// For `node --require`: makes every file seem to be on a file system of the type SIMULATED_FILE_SYSTEM.
import fs from 'node:fs';

Object.assign(fs, { statfsSync: () => ({ type: Number(process.env['SIMULATED_FILE_SYSTEM']) }) });
