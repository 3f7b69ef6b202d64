// Installs the servers and other programs of all tests, so that `.ci/run` can do that during the static checks.
// Needs the npm packages. The test run tries again, and reports the programs that are still missing.
import { installAllPrograms } from './test-programs.mjs';

await installAllPrograms();
