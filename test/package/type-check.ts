import { join } from 'node:path';
import ts from 'typescript';

/** The compiler options for each module resolution mode. */
export const RESOLUTIONS = {
  node10: { module: ts.ModuleKind.CommonJS, moduleResolution: ts.ModuleResolutionKind.Node10 },
  nodenext: { module: ts.ModuleKind.NodeNext, moduleResolution: ts.ModuleResolutionKind.NodeNext },
  bundler: { module: ts.ModuleKind.ESNext, moduleResolution: ts.ModuleResolutionKind.Bundler },
};

/** Caches TypeScript's built-in declaration files, which are the same in every project. */
const shared = new Map<string, ts.SourceFile>();

/**
 * Returns the type errors in a user's files and in nestlock's declarations, with strict options and without `skipLibCheck`.
 * Ignores errors in third-party packages.
 */
export function typeErrors(files: readonly string[], resolution: ts.CompilerOptions): string[] {
  const options: ts.CompilerOptions = {
    strict: true,
    exactOptionalPropertyTypes: true,
    skipLibCheck: false,
    ...resolution,
    noEmit: true,
    target: ts.ScriptTarget.ES2022,
    experimentalDecorators: true,
    emitDecoratorMetadata: true,
    types: ['node'],
    typeRoots: [join(__dirname, '../../node_modules/@types')],
    ignoreDeprecations: '6.0',
  };
  const program = ts.createProgram(files, options, cachingHost(options));
  const ours = program
    .getSourceFiles()
    .filter(({ fileName }) => !/node_modules\/(?!(.*\/)?nestlock\/(?!node_modules))/.test(fileName));
  if (!files.every((file) => ours.some(({ fileName }) => fileName === file))) throw new Error('Expected all the files');
  return [
    ...program.getConfigFileParsingDiagnostics(),
    ...program.getOptionsDiagnostics(),
    ...program.getGlobalDiagnostics(),
    ...ours.flatMap((file) => [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)]),
  ].map(({ file, messageText }) => `${file?.fileName ?? ''}: ${ts.flattenDiagnosticMessageText(messageText, ' ')}`);
}

function cachingHost(options: ts.CompilerOptions): ts.CompilerHost {
  const host = ts.createCompilerHost(options);
  const { getSourceFile } = host;
  host.getSourceFile = (name, version, ...others) => {
    const isShared = /node_modules\/typescript\/lib\//.test(name);
    const known = isShared ? shared.get(name) : undefined;
    const file = known ?? getSourceFile.call(host, name, version, ...others);
    if (isShared && file) shared.set(name, file);
    return file;
  };
  return host;
}
