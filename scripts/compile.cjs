// Compiles TypeScript as Jest does. Caches the results in node_modules/.cache.
const { createHash } = require('node:crypto');
const { mkdirSync, readFileSync, renameSync, writeFileSync } = require('node:fs');
const { join } = require('node:path');
const options = require('./swc.cjs');

const cache = join(__dirname, '../node_modules/.cache/nestlock/typescript');

exports.compiled = compiled;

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
