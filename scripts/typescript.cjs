// For `node --require`: compiles TypeScript as Jest does. Caches the results in node_modules/.cache.
const { createHash } = require('node:crypto');
const { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } = require('node:fs');
const { registerHooks } = require('node:module');
const { join } = require('node:path');
const { fileURLToPath } = require('node:url');
const options = require('./swc.cjs');

const cache = join(__dirname, '../node_modules/.cache/nestlock/typescript');

registerHooks({ resolve, load });
exports.compiled = compiled;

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

function compiled(file, source = readFileSync(file, 'utf8')) {
  const digest = createHash('sha1')
    .update(`${file}\0${JSON.stringify(options)}\0${source}`)
    .digest('hex');
  const cached = join(cache, `${digest}.js`);
  try {
    return readFileSync(cached, 'utf8');
  } catch {
    const { code } = require('@swc/core').transformSync(source, { ...options, filename: file });
    mkdirSync(cache, { recursive: true });
    writeFileSync(`${cached}.${process.pid}`, code);
    renameSync(`${cached}.${process.pid}`, cached); // atomic, because other processes read the cache concurrently
    return code;
  }
}
