import { join } from 'node:path';
import ts from 'typescript';
import { root } from './npm';

const source = `import { DistributedLock, LockService } from 'nestlock';
declare const locks: LockService;
locks.run;
export class Orders {
  @DistributedLock('report', { onBusy: 'skip', minHold: '5s' }) async report() {}
  @DistributedLock({ key: 'export', once: '1d', ttl: '5s' }) async export() {}
  @DistributedLock('order:{id}', { waitTimout: '5s' }) async ship(id: string) { return id; }
  @DistributedLock({ key: 'order:{id}', maxHold: '1m', waitTimout: '5s' }) async pay(id: string) { return id; }
  @DistributedLock('order:{id}', { mode: 'read' }) async show(id: string) { return id; }
  @DistributedLock('report', {  }) async empty() {}
}
export const copy = (options: Parameters<typeof DistributedLock>[0]) => ({ ...options });`;

/** The path of an in-memory source file. It is in the repository root, so that "nestlock" resolves to the built declarations. */
const file = join(root, 'orders.ts');

const editor = ts.createLanguageService({
  ...ts.sys,
  useCaseSensitiveFileNames: () => true,
  getScriptFileNames: () => [file],
  getScriptVersion: () => '1',
  getScriptSnapshot: (name) => ts.ScriptSnapshot.fromString(name === file ? source : (ts.sys.readFile(name) ?? '')),
  getCompilationSettings: () => ({
    strict: true,
    declaration: true,
    experimentalDecorators: true,
    module: ts.ModuleKind.NodeNext,
    target: ts.ScriptTarget.ES2022,
    types: [],
  }),
  getDefaultLibFileName: ts.getDefaultLibFilePath,
});

afterAll(() => editor.dispose());

it.each(['onBusy', 'minHold', 'key', 'once', 'ttl'])(
  'hovering over the decorator option %s shows its documentation',
  (name) => {
    const { documentation } = editor.getQuickInfoAtPosition(file, source.indexOf(` ${name}:`) + 2)!;
    expect(ts.displayPartsToString(documentation)).toMatch(/\w+ \w+ \w+/);
  },
);

it('a misspelled option or value causes one error, which is about that mistake', () => {
  const errors = editor
    .getSemanticDiagnostics(file)
    .map(({ messageText }) => ts.flattenDiagnosticMessageText(messageText, ' '));
  expect(errors).toEqual([
    expect.stringContaining("Did you mean to write 'waitTimeout'?"),
    expect.stringContaining('@DistributedLock has no such option'),
    expect.stringContaining(`Type '"read"' is not assignable`),
  ]);
});

it('the completions of the decorator are its options', () => {
  const names = editor.getCompletionsAtPosition(file, source.indexOf('{  }') + 2, {})!.entries.map(({ name }) => name);
  expect(names).toContain('waitTimeout');
  expect(names.filter((name) => !/^[a-z]\w+$/.test(name))).toEqual([]);
});

it('the completions of LockService contain no internal member', () => {
  const at = source.indexOf('locks.run') + 'locks.'.length;
  const names = editor.getCompletionsAtPosition(file, at, {})!.entries.map(({ name }) => name);
  const tagsOf = (name: string) =>
    editor.getCompletionEntryDetails(file, at, name, undefined, undefined, undefined, undefined)!.tags ?? [];
  expect(names).toContain('run');
  expect(names.filter((name) => tagsOf(name).some((tag) => tag.name === 'internal'))).toEqual([]);
});
