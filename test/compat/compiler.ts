import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript';
import { membersOf } from './api-members';
import { entriesOf, present, releases, type Version } from './versions';

/** Examples of user code, as paths relative to this folder. */
export const programs: readonly string[] = ['programs', 'types'].flatMap((folder) =>
  readdirSync(join(__dirname, folder)).map((file) => `${folder}/${file}`),
);

export interface Compiled {
  /** Returns the compiler errors of a program with this version of nestlock. */
  errors(version: Version, program: string): string[];
  /** Returns the public API of the version, with entries such as `nestlock/redis: RedisBackendOptions.url`. */
  members(version: Version): Set<string>;
}

/** Compiles the programs for all versions in one run, because loading the types of other packages takes most of the time. */
export async function compile(): Promise<Compiled> {
  const all = [...releases, present];
  const projects = new Map(await Promise.all(all.map(async (version) => [version, await version.project()] as const)));
  const pathOf = (version: Version, file: string): string => join(projects.get(version)!, 'compat', file);
  const entries = new Map(
    await Promise.all(all.map(async (version) => [version, await entriesOf(version, 'types')] as const)),
  );
  const program = ts.createProgram(
    all.flatMap((version) => [...programs.map((file) => pathOf(version, file)), ...entries.get(version)!.values()]),
    {
      strict: true,
      exactOptionalPropertyTypes: true,
      skipLibCheck: true,
      noEmit: true,
      preserveSymlinks: true,
      target: ts.ScriptTarget.ES2022,
      lib: ['lib.es2023.d.ts', 'lib.esnext.disposable.d.ts'],
      module: ts.ModuleKind.NodeNext,
      experimentalDecorators: true,
      emitDecoratorMetadata: true,
      types: ['node'],
      typeRoots: [join(__dirname, '../../node_modules/@types')],
    },
  );
  return {
    errors(version, name) {
      const file = program.getSourceFile(pathOf(version, name))!;
      return [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)].map(
        ({ start = 0, code, messageText }) => {
          const line = file.getLineAndCharacterOfPosition(start).line + 1;
          return `test/compat/${name}:${line}: TS${code}: ${ts.flattenDiagnosticMessageText(messageText, ' ')}`;
        },
      );
    },
    members(version) {
      const members = [...entries.get(version)!].flatMap(([entry, file]) =>
        [...membersOf(program.getSourceFile(file)!, program.getTypeChecker())].map((name) => `${entry}: ${name}`),
      );
      return new Set(members);
    },
  };
}
