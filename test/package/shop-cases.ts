import ts from 'typescript';
import { compiled, fixture } from './compiled';
import type { Project } from './project';

/** A small application, whose behaviour is the same on every version of Nest. */
export const shop = fixture('shop');

const FORMATS = [
  ['CommonJS', 'shop.cjs', ts.ModuleKind.CommonJS],
  ['an ES module', 'shop.mjs', ts.ModuleKind.ESNext],
] as const;

/** Tests the shop application in both module formats. @param node - resolves to the path of the Node.js binary */
export function describeShop(project: () => Project, node: () => Promise<string>): void {
  it.each(FORMATS)('boots, locks, answers and refuses as documented, as %s', async (_, file, module) => {
    const printed = await project().run(file, compiled(shop, module), await node());
    const { boots, ...answers } = JSON.parse(printed) as { boots: string[] };
    expect(answers).toEqual({
      bought: ['1', '1', '1'],
      most: 1,
      migrated: 'locked',
      settings: 'shop:',
      instances: true,
      notFound: 404,
      busy: [423, '1', { statusCode: 423, code: 'LOCK_TIMEOUT', message: expect.any(String) as string }],
      httpException: 'HttpException',
      afterClose: 'LockNotReadyError',
    });
    expect(boots).toEqual([
      expect.stringContaining('imported twice'),
      expect.stringContaining('Import LockModule.forRoot() once'),
      expect.stringContaining('nestlock: import LockModule.forRoot() in the root module'),
    ]);
  });
}
