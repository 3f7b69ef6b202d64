// Makes `@nestjs/*` resolve to the major version that the script's first argument names. Import it before any other module.
import Module from 'node:module';

const loader = Module as unknown as { _resolveFilename(name: string, ...rest: unknown[]): string };
const { _resolveFilename: resolve } = loader;
const major = process.argv[2];

function aliasOf(name: string): string {
  return name
    .replace(/^@nestjs\/(common|core|platform-\w+)(?=\/|$)/, `nest${major}-$1`)
    .replace(/^@nestjs\/(bullmq|schedule|typeorm)$/, 'nest11-$1'); // these versions also support Nest 10
}

if (major !== '12') loader._resolveFilename = (name, ...rest) => resolve.call(loader, aliasOf(name), ...rest);
