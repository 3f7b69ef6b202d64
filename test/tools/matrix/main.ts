// `npm run test:matrix`: runs the rows of rows.ts, each with its own versions of Node.js, the servers and the drivers.
// Arguments select rows and test files: `npm run test:matrix -- oldest latest --files=postgres`.
import { chmodSync, mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { interruption } from './command';
import { Installer } from './installer';
import { selectRows } from './plan';
import { Project } from './project';
import { report, type Result } from './report';
import { ROWS } from './rows';
import { runRow } from './run-row';

/** Creates the folder for everything that the run installs, and removes the folder on exit. */
function temporaryFolder(): string {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'nestlock-matrix-')));
  // Let other users read the folder: when the tests run as root, the database servers run as other users.
  chmodSync(folder, 0o755);
  process.on('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  for (const signal of ['SIGHUP', 'SIGINT', 'SIGTERM']) {
    process.on(signal, () => {
      interruption.abort();
      process.exit(130);
    });
  }
  return folder;
}

async function main(): Promise<void> {
  const rows = selectRows(ROWS, process.argv.slice(2));
  const folder = temporaryFolder();
  const installer = new Installer(folder);
  const project = await Project.copyInto(join(folder, 'project'));
  const results: Result[] = [];
  for (const row of rows) {
    console.log(`\nRow ${row.name}: installing and testing …`);
    results.push(await runRow(row, installer, project));
  }
  const { text, exitCode } = report(results, Boolean(process.env['CI']));
  console.log(`\n${text}`);
  process.exitCode = exitCode;
}

main().catch((error: Error) => {
  console.error(error.message);
  process.exitCode = 1;
});
