// Makes `@nestjs/*` resolve to the version that the script's first argument names. Import it before any other module.
import { registerHooks } from 'node:module';

/** `12`, `11`, or `11.1.25`, which has its own `@nestjs/core` and the other packages of Nest 11. */
const version = process.argv[2];

function aliasOf(name: string): string {
  return name
    .replace(/^@nestjs\/core(?=\/|$)/, `nest${version}-core`)
    .replace(/^@nestjs\/(common|platform-\w+|bullmq|schedule|typeorm)(?=\/|$)/, 'nest11-$1');
}

if (version !== '12') registerHooks({ resolve: (name, context, nextResolve) => nextResolve(aliasOf(name), context) });
