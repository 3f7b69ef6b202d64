import { dirname, join } from 'node:path';
import ts from 'typescript';
import { type Block, root } from './pages';

/** The project templates of the Nest CLI: version 11 uses CommonJS and is partly strict, version 12 uses ES modules and is strict. */
const PROJECTS = [
  { name: 'Nest CLI 11', template: 'ts', type: 'commonjs', strict: 'false, "strictNullChecks": true' },
  { name: 'Nest CLI 12', template: 'ts-esm', type: 'module', strict: 'true' },
];
type Project = (typeof PROJECTS)[number];

/** Returns the template's compiler options, with `nestlock` mapped to its sources, and with Jest's types for the testing examples. */
function compilerOptions({ template, strict }: Project): ts.CompilerOptions {
  const schematics = dirname(require.resolve('@nestjs/schematics/package.json'));
  const file = join(schematics, 'dist/lib/application/files', template, 'tsconfig.json');
  const { config } = ts.parseConfigFileTextToJson(file, ts.sys.readFile(file)!.replace('<%= strict %>', strict));
  const { options } = ts.parseJsonConfigFileContent(config, ts.sys, root);
  return {
    ...options,
    incremental: false,
    noEmit: true,
    types: ['node', 'jest'],
    paths: {
      ...Object.fromEntries([...entryFiles()].map(([name, entry]) => [name, [entry]])),
      // Maps the OpenTelemetry SDK to a stub, because the real package would install 70 packages.
      '@opentelemetry/sdk-node': [join(__dirname, 'context/telemetry.ts')],
      '@nestjs/locks': [join(__dirname, 'context/nestjs-locks.ts')],
    },
  };
}

/** Maps each entry point, such as `nestlock/redis`, to its source file. */
function entryFiles(): ReadonlyMap<string, string> {
  const { config } = ts.readConfigFile(join(root, 'tsconfig.json'), (path) => ts.sys.readFile(path)) as {
    config: { compilerOptions: { paths: Record<string, [string]> } };
  };
  return new Map(Object.entries(config.compilerOptions.paths).map(([name, [path]]) => [name, join(root, path)]));
}

const folderOf = ({ template }: Project): string => join(root, 'docs-blocks', template);

const pageOf = (page: string, project: Project): string => join(folderOf(project), page.replace(/\W/g, '-'));

/** Returns stubs of the files that the Nest CLI generates in every project. A page may import or replace them. */
function generatedFiles(page: string, project: Project): [string, string][] {
  const folder = join(pageOf(page, project), 'src');
  return [
    [join(folder, 'app.module.ts'), 'export class AppModule {}'],
    [join(folder, 'app.controller.ts'), 'export class AppController {}'],
    [join(folder, 'app.service.ts'), 'export class AppService {}'],
    [join(folder, 'main.ts'), 'export {};'],
  ];
}

/**
 * Returns the virtual path of a block: in its page's project, under the file name from its first line, if it has one.
 * If a page shows several versions of a file, all are compiled, and the other blocks import the last version.
 */
function fileOf(block: Block, blocks: readonly Block[], project: Project): string {
  const name = nameOf(block) ?? `src/line-${block.line}.ts`;
  const isReplaced = blocks.some(
    (other) => other.page === block.page && other.line > block.line && nameOf(other) === name,
  );

  const path = isReplaced ? name.replace(/\.ts$/, `.line-${block.line}.ts`) : name;
  return join(pageOf(block.page, project), path);
}

/** Returns the file name from a first line such as `// src/app.module.ts`. */
export function nameOf({ text }: Block): string | undefined {
  return /^\/\/ (\S+\.ts)\n/.exec(text)?.[1];
}

/**
 * Returns the path of the file named by the block's `<!-- context: NAME -->` marker. That file, in test/docs/context, declares the
 * identifiers that the block uses without declaring them.
 */
export function contextOf(block: Block): string | undefined {
  const name = block.notes.get('context');
  return name === undefined ? undefined : join(__dirname, 'context', `${name}.js`);
}

const sourceFile = (path: string): string => path.replace(/\.js$/, '.ts');

/** Returns the names that the block uses from its context file. */
export function namesFromContext(block: Block): string[] {
  const context = contextOf(block);
  if (context === undefined) return [];
  const own = namesOf(block.text);
  return [...exportsOf(context)].filter((name) => !own.has(name) && new RegExp(`\\b${name}\\b`).test(block.text));
}

/** Returns the text of the block, preceded by one line that imports the names from its context file. */
export function sourceOf(block: Block): string {
  const names = namesFromContext(block);
  return `${names.length > 0 ? `import { ${names.join(', ')} } from '${contextOf(block)}';` : ''}\n${block.text}`;
}

/** Returns the block as a reader would paste it. If it has a context and a top-level `await`, wraps its code in an async function. */
function pastedSource(block: Block, project: Project): string {
  const source = sourceOf(block).replace(__dirname, folderOf(project));
  const { statements } = ts.createSourceFile('x.ts', source, ts.ScriptTarget.ES2022);
  const isImport = (statement: ts.Statement): boolean => ts.isImportDeclaration(statement);
  if (contextOf(block) === undefined || !statements.some((each) => !isImport(each) && awaits(each))) return source;
  const end = statements.filter(isImport).at(-1)?.end ?? 0;
  return `${source.slice(0, end)} export async function reader() {${source.slice(end)}}`;
}

function awaits(node: ts.Node): boolean {
  if (ts.isFunctionLike(node)) return false;
  return ts.isAwaitExpression(node) || (ts.forEachChild(node, awaits) ?? false);
}

/**
 * Returns the type errors of all code blocks, as `README.md:42: …`. If an error occurs with only one of the Nest CLI project templates,
 * the name of that template is appended.
 */
export function typeErrors(blocks: readonly Block[]): string[] {
  const found = new Map<string, string[]>();
  for (const project of PROJECTS) {
    for (const error of new Set(errorsIn(project, blocks)))
      found.set(error, [...(found.get(error) ?? []), project.name]);
  }
  return [...found].map(([error, names]) => (names.length < PROJECTS.length ? `${error} (${names.join()})` : error));
}

function errorsIn(project: Project, blocks: readonly Block[]): string[] {
  const files = new Map(blocks.map((block) => [fileOf(block, blocks, project), block]));
  const options = compilerOptions(project);
  const others = [...new Set(blocks.map(contextOf))].filter((path) => path !== undefined).map(sourceFile);
  const host = virtualHost(
    options,
    new Map([
      [join(folderOf(project), 'package.json'), JSON.stringify({ type: project.type })],
      ...others.map((path) => [path.replace(__dirname, folderOf(project)), ts.sys.readFile(path)!] as const),
      ...blocks.flatMap(({ page }) => generatedFiles(page, project)),
      ...[...files].map(([file, block]) => [file, pastedSource(block, project)] as const),
    ]),
  );
  const program = ts.createProgram([...files.keys()], options, host);
  return [...files].flatMap(([file, block]) => {
    const source = program.getSourceFile(file)!;
    return ts.getPreEmitDiagnostics(program, source).map(({ messageText, start = 0 }) => {
      const line = block.line + source.getLineAndCharacterOfPosition(start).line - 1;
      return `${block.page}:${line}: ${ts.flattenDiagnosticMessageText(messageText, ' ')}`;
    });
  });
}

/** Creates a TypeScript program from the entry points, to inspect their exports. */
export function entryProgram(): { readonly program: ts.Program; readonly entries: ReadonlyMap<string, string> } {
  const entries = entryFiles();
  return { program: ts.createProgram([...entries.values()], compilerOptions(PROJECTS[0]!)), entries };
}

/** Caches the parsed declaration files, which all programs share. */
const parsed = new Map<string, ts.SourceFile>();

/** Creates a compiler host that serves the in-memory `files` in addition to the files on disk. */
function virtualHost(options: ts.CompilerOptions, files: ReadonlyMap<string, string>): ts.CompilerHost {
  const host = ts.createCompilerHost(options);
  const folders = new Set([...files.keys()].map(dirname));
  const { getSourceFile, fileExists, readFile, directoryExists } = host;
  host.fileExists = (path) => files.has(path) || fileExists.call(host, path);
  host.readFile = (path) => files.get(path) ?? readFile.call(host, path);
  host.directoryExists = (path) => folders.has(path) || (directoryExists?.call(host, path) ?? true);
  host.getSourceFile = (path, version, ...others) => {
    const text = files.get(path);
    if (text !== undefined) return ts.createSourceFile(path, text, version);
    const source = parsed.get(path) ?? getSourceFile.call(host, path, version, ...others);
    if (source?.isDeclarationFile) parsed.set(path, source);
    return source;
  };
  return host;
}

function exportsOf(path: string): Set<string> {
  const text = ts.sys.readFile(sourceFile(path));
  if (text === undefined) throw new Error(`There is no ${path}`);
  const isExported = (statement: ts.Statement): boolean =>
    ts.canHaveModifiers(statement) &&
    (ts.getModifiers(statement) ?? []).some(({ kind }) => kind === ts.SyntaxKind.ExportKeyword);
  return namesOf(text, isExported);
}

/** Returns the names that the source text declares or imports at its top level. */
function namesOf(text: string, wanted: (statement: ts.Statement) => boolean = () => true): Set<string> {
  const names = new Set<string>();
  const bind = (name: ts.BindingName | undefined): void => {
    if (name === undefined) return;
    if (ts.isIdentifier(name)) names.add(name.text);
    else name.elements.forEach((element) => ts.isBindingElement(element) && bind(element.name));
  };
  for (const statement of ts.createSourceFile('x.ts', text, ts.ScriptTarget.ES2022).statements) {
    if (!wanted(statement)) continue;
    if (ts.isVariableStatement(statement)) statement.declarationList.declarations.forEach(({ name }) => bind(name));
    else if (ts.isImportDeclaration(statement)) {
      const { name, namedBindings } = statement.importClause ?? {};
      bind(name);
      if (namedBindings && ts.isNamedImports(namedBindings)) namedBindings.elements.forEach((each) => bind(each.name));
      else bind(namedBindings?.name);
    } else {
      bind((statement as Partial<ts.DeclarationStatement>).name as ts.Identifier | undefined);
    }
  }
  return names;
}
