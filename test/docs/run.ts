import { posix } from 'node:path';
import ts from 'typescript';
import { nonEmpty } from '../support/non-empty';
import { contextOf, nameOf, sourceOf } from './compile';
import { type Block, type Page, readPage } from './pages';

export interface RunOptions {
  /** Text replacements, for example of addresses and ports. Each key must occur in the block. */
  readonly replace?: Readonly<Record<string, string>>;
  /** The values of the names that the block uses from its context file. */
  readonly context?: Readonly<Record<string, unknown>>;
  /** Substitutes for imported modules, by specifier: other files of the reader's project, and packages that are not installed. */
  readonly modules?: Readonly<Record<string, unknown>>;
}

type Exports = Record<string, any>;

/** The blocks that this test file has run. */
const ran = new Set<string>();

/** Tests that this file has run every TypeScript block of the guides, except those with a `run` marker. Call it at the end of the file. */
export function expectAllToHaveRun(...guides: readonly string[]): void {
  it.each(guides)('%s: every block is run', (guide) => {
    const blocks = readPage(`docs/guide/${guide}.md`).blocks.filter(
      ({ lang, notes }) => lang === 'ts' && !notes.has('run'),
    );
    expect(
      nonEmpty(blocks, 'a ts block')
        .map(({ where }) => where)
        .filter((where) => !ran.has(where)),
    ).toEqual([]);
  });
}

const AsyncFunction = (async () => {}).constructor as new (...args: string[]) => (...args: unknown[]) => Promise<void>;

/** Runs a code block of the documentation. Resolves to its exports, with exported promises awaited. */
export async function run(block: Block, options: RunOptions = {}): Promise<Exports> {
  const exports: Exports = {};
  const code = codeOf(block, options.replace);
  await new AsyncFunction('require', 'exports', code)(requireFor(block, options), exports);
  for (const [name, value] of Object.entries(exports)) if (value instanceof Promise) exports[name] = await value;
  return exports;
}

/** Runs a block without top-level `await` synchronously, because Jest requires tests to be declared synchronously. */
export function runSync(block: Block, options: RunOptions = {}): Exports {
  const exports: Exports = {};
  new Function('require', 'exports', 'jest', codeOf(block, options.replace))(requireFor(block, options), exports, jest);
  return exports;
}

/** Runs the block with the file name `name`, and returns its exports. It can import other blocks of the page by their file names. */
export function runFile(page: Page, name: string, replace: Readonly<Record<string, string>> = {}): Exports {
  const files = new Map(page.blocks.filter(({ lang }) => lang === 'ts').map((block) => [nameOf(block), block]));
  const whole = [...files.values()].map(({ text }) => text).join('');
  for (const text of Object.keys(replace)) assertContains(whole, text, page.path);
  const loaded = new Map<string, Exports>();
  const load = (path: string): Exports => {
    const known = loaded.get(path);
    if (known) return known;
    const block = files.get(path);
    if (!block) throw new Error(`There is no block "// ${path}" in ${page.path}`);
    ran.add(block.where);
    const exports: Exports = {};
    loaded.set(path, exports);
    const requireHere = (id: string): unknown =>
      id.startsWith('.') ? load(`${posix.join(posix.dirname(path), id)}.ts`) : requireReal(id);
    new Function('require', 'exports', compile(replaced(block.text, replace)))(requireHere, exports);
    return exports;
  };
  return load(name);
}

// eslint-disable-next-line @typescript-eslint/no-require-imports -- Jest's require resolves "nestlock"
const requireReal = (id: string): unknown => require(id);

function requireFor(block: Block, { context = {}, modules = {} }: RunOptions): (id: string) => unknown {
  const contextId = contextOf(block);
  return (id) => {
    if (id === contextId) return { ...(requireReal(id.replace(/\.js$/, '')) as Exports), ...context };
    return Object.hasOwn(modules, id) ? modules[id] : requireReal(id);
  };
}

/** Compiles a block to CommonJS, and records it as run. */
export function codeOf(block: Block, replace: Readonly<Record<string, string>> = {}): string {
  ran.add(block.where);
  for (const text of Object.keys(replace)) assertContains(block.text, text, block.where);
  return compile(sourceOf({ ...block, text: replaced(block.text, replace) }));
}

function assertContains(text: string, part: string, where: string): void {
  if (!text.includes(part)) throw new Error(`Expected ${where} to contain ${JSON.stringify(part)}`);
}

function replaced(text: string, replace: Readonly<Record<string, string>>): string {
  return Object.entries(replace).reduce((result, [from, to]) => result.replaceAll(from, to), text);
}

function compile(text: string): string {
  return ts.transpileModule(text, {
    compilerOptions: {
      module: ts.ModuleKind.CommonJS,
      target: ts.ScriptTarget.ES2022,
      experimentalDecorators: true,
      emitDecoratorMetadata: true,
      esModuleInterop: true,
    },
  }).outputText;
}
