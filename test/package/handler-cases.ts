import ts from 'typescript';
import { compiled, fixture } from './compiled';
import type { Project } from './project';

const INTERCEPTOR_POSITIONS = ['above', 'below', 'controller', 'APP_INTERCEPTOR', 'useGlobalInterceptors'];

/** Tests locked handlers in the project's version of Nest, since the versions chain their interceptors differently. */
export function describeHandlers(project: () => Project): void {
  it('a handler loses no update behind an interceptor that commits, on Express and Fastify', async () => {
    const program = compiled(fixture('handlers'), ts.ModuleKind.ESNext);
    const printed = await project().run('handlers.mjs', program);
    const sold = Object.fromEntries(
      INTERCEPTOR_POSITIONS.map((place) => [place, { promise: 10, observable: 10, piped: 10 }]),
    );
    expect(JSON.parse(printed)).toEqual({ express: sold, fastify: sold });
  });

  it('a streamed response keeps its lock, and a skipped route with @Res() is answered, on Express and Fastify', async () => {
    const program = compiled(fixture('responses'), ts.ModuleKind.ESNext);
    const printed = await project().run('responses.mjs', program);
    const results = { file: 4, passthrough: 4, pipe: 4, skipped: 'sold out' };
    expect(JSON.parse(printed)).toEqual({ express: results, fastify: results });
  });
}
