// For `node --require`: runs the TypeScript sources without a build.
const { existsSync } = require('node:fs');
const { enableCompileCache, registerHooks } = require('node:module');
const { fileURLToPath } = require('node:url');
const { compiled } = require('./compile.cjs');

enableCompileCache(); // the tests start hundreds of processes that load the same modules
registerHooks({ resolve, load });

/** Completes the relative imports of the sources, which name no extension. */
function resolve(specifier, context, nextResolve) {
  const { parentURL } = context;
  const isSourceImport = specifier.startsWith('.') && parentURL?.endsWith('.ts');
  if (!isSourceImport) return nextResolve(specifier, context);

  const candidates = [`${specifier}.ts`, `${specifier}/index.ts`];
  const found = candidates.find((candidate) => existsSync(new URL(candidate, parentURL)));
  return nextResolve(found ?? specifier, context);
}

function load(url, context, nextLoad) {
  if (!url.endsWith('.ts')) return nextLoad(url, context);
  return { format: 'commonjs', source: compiled(fileURLToPath(url)), shortCircuit: true };
}
