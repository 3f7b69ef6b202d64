// `node scripts/build.mjs lib` compiles lib to dist. The target `sample` compiles demo, with its imports from sample-app, to dist-sample.
// Both targets skip the type check, which halves the build time. Run `npm run typecheck` to check the types.
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { withCheckoutLock } from './checkout-lock.mjs';
import { ensureInstalled } from './ensure-installed.mjs';
import { restoreLink } from './package-links.mjs';
import { filesMatching, generated, node, root, tool } from './run.mjs';

const targets = {
  lib: {
    name: 'nestlock',
    output: 'dist/index.js',
    sources: [
      'lib/**/*.*',
      'scripts/build.mjs',
      'tsconfig.base.json',
      'tsconfig.build.json',
      'package.json',
      'package-lock.json',
    ],
    async build() {
      rmSync(join(root, 'dist'), { recursive: true, force: true });
      if ((await node(tool('typescript/bin/tsc'), '-p', 'tsconfig.build.json', '--noCheck')) !== 0) return false;
      await removeInternals();
      return true;
    },
  },
  sample: {
    name: 'the demo',
    needs: 'lib',
    output: 'dist-sample/demo/live/main.js',
    sources: [
      '{demo,sample-app/src,test/support/servers,lib}/**/*.*',
      'tsconfig.base.json',
      'package.json',
      'test/package-lock.json',
    ],
    async build() {
      rmSync(join(root, 'dist-sample'), { recursive: true, force: true });
      return (await node(tool('typescript/bin/tsc'), '-p', 'demo', '--noCheck')) === 0;
    },
  },
};

/** Deletes the declaration files that no entry point references, and strips the comments from the JavaScript files. */
async function removeInternals() {
  const { default: ts } = await import('typescript');
  const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const entries = JSON.stringify(exports).match(/dist[^"]+\.d\.m?ts/g);
  const program = ts.createProgram(
    entries.map((path) => join(root, path)),
    { noLib: true, types: [], module: ts.ModuleKind.NodeNext },
  );
  const compilerOptions = { removeComments: true, target: ts.ScriptTarget.ES2025, module: ts.ModuleKind.ESNext };
  for (const path of filesMatching('dist/**/*.d.{ts,mts}')) {
    if (!program.getSourceFile(join(root, path))) rmSync(join(root, path));
  }

  for (const path of filesMatching('dist/**/*.js')) {
    const { outputText } = ts.transpileModule(readFileSync(join(root, path), 'utf8'), { compilerOptions });
    writeFileSync(join(root, path), outputText);
  }
}

/** Builds the target if its sources have changed since the last build. Returns false if the build fails. */
export function ensureBuilt(target) {
  const { needs } = targets[target];
  return withCheckoutLock(async () => (!needs || (await ensureBuilt(needs))) && (isBuilt(target) || build(target)));
}

async function build(target) {
  console.error(`Building ${targets[target].name} …`);
  const digest = digestOf(target);
  rmSync(stampOf(target), { force: true });
  if (!(await targets[target].build())) return false;
  mkdirSync(generated, { recursive: true });
  writeFileSync(stampOf(target), digest);
  return true;
}

function isBuilt(target) {
  const stamp = stampOf(target);
  return (
    existsSync(join(root, targets[target].output)) &&
    existsSync(stamp) &&
    readFileSync(stamp, 'utf8') === digestOf(target)
  );
}

const stampOf = (target) => join(generated, `${target}.sha256`);

function digestOf(target) {
  const hash = createHash('sha256');
  for (const path of filesMatching(targets[target].sources)) {
    hash
      .update(`${path}\0`)
      .update(readFileSync(join(root, path)))
      .update('\0');
  }
  return hash.digest('hex');
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [target, option] = process.argv.slice(2);
  if (!Object.hasOwn(targets, target ?? '')) {
    console.error(`Expected the target "lib" or "sample", got ${JSON.stringify(target)}`);
    process.exitCode = 2;
  } else if (
    option === '--prepare' &&
    process.env.npm_config_omit?.includes('dev') &&
    !existsSync(tool('typescript'))
  ) {
    console.error('nestlock was not built, since its development packages are omitted.');
  } else {
    if (option === '--prepare') await withCheckoutLock(restoreLink);
    // Skip the installation when running as the `prepare` script: the package manager has already installed the build dependencies.
    const isReady = option === '--prepare' && existsSync(tool('typescript'));
    const purpose = target === 'lib' ? 'build' : 'app';
    process.exitCode = (isReady || (await ensureInstalled(purpose))) && (await ensureBuilt(target)) ? 0 : 1;
  }
}
