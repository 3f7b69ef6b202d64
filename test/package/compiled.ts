import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript';

/** Returns the source of a program in `fixtures/`. */
export const fixture = (name: string): string => readFileSync(join(__dirname, `fixtures/${name}.ts`), 'utf8');

export function compiled(source: string, module: ts.ModuleKind): string {
  const compilerOptions: ts.CompilerOptions = {
    module,
    target: ts.ScriptTarget.ES2022,
    experimentalDecorators: true,
    emitDecoratorMetadata: true,
    esModuleInterop: true,
  };
  return ts.transpileModule(source, { compilerOptions }).outputText;
}
