// `node scripts/published-readme.mjs README.md` replaces the file's steps for installing from a clone with the command for installing from
// npm. The publish workflow runs it on its own checkout.
import { readFileSync, writeFileSync } from 'node:fs';

const START = '<!-- install from a clone -->';
const END = '<!-- /install from a clone -->';

const path = process.argv[2];
const text = readFileSync(path, 'utf8');
const [start, end] = [text.indexOf(START), text.indexOf(END)];

if (start < 0 || end < start) {
  console.error(`Expected ${path} to have its installation steps between ${START} and ${END}. Add these markers.`);
  process.exitCode = 1;
} else {
  writeFileSync(path, `${text.slice(0, start)}\`\`\`sh\nnpm install nestlock\n\`\`\`${text.slice(end + END.length)}`);
}
