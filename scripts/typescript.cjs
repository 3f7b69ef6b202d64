// For `node --require`: compiles TypeScript like jest does. Caches the results in node_modules/.cache.
const { createHash } = require('node:crypto');
const { mkdirSync, readFileSync, renameSync, writeFileSync } = require('node:fs');
const { join } = require('node:path');
const options = require('./swc.cjs');

const cache = join(__dirname, '../node_modules/.cache/nestlock/typescript');

require.extensions['.ts'] = (module, file) => module._compile(compiled(file), file);
exports.compiled = compiled;

function compiled(file, source = readFileSync(file, 'utf8')) {
  const digest = createHash('sha1')
    .update(`${file}\0${JSON.stringify(options)}\0${source}`)
    .digest('hex');
  const kept = join(cache, `${digest}.js`);
  try {
    return readFileSync(kept, 'utf8');
  } catch {
    const { code } = require('@swc/core').transformSync(source, { ...options, filename: file });
    mkdirSync(cache, { recursive: true });
    writeFileSync(`${kept}.${process.pid}`, code);
    renameSync(`${kept}.${process.pid}`, kept); // other processes may read it at any moment
    return code;
  }
}
