import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import ts from 'typescript';

const root = join(__dirname, '../..');
const fixture = join(__dirname, 'types.fixture.ts');
const exactFixture = join(__dirname, 'exact-types.fixture.ts');

/** The parsed files, which all compilations share. */
const parsed = new Map<string, ts.SourceFile | undefined>();

/** Returns the compiler errors for `text`, used as the content of `file`. `others` overrides the repository's compiler options. */
function diagnose(text: string, file = fixture, others: ts.CompilerOptions = {}): string[] {
  const { config } = ts.readConfigFile(join(root, 'tsconfig.json'), (path) => ts.sys.readFile(path)) as {
    config: object;
  };
  const options = { ...ts.parseJsonConfigFileContent(config, ts.sys, root).options, ...others };
  const host = ts.createCompilerHost(options);
  const { getSourceFile } = host;
  host.getSourceFile = (name, version, ...others) => {
    if (resolve(name) === file) return ts.createSourceFile(name, text, version);
    if (!parsed.has(name)) parsed.set(name, getSourceFile.call(host, name, version, ...others));
    return parsed.get(name);
  };
  const program = ts.createProgram([file], options, host);
  return ts.getPreEmitDiagnostics(program, program.getSourceFile(file)).map(({ messageText, start, file }) => {
    const line = file!.getLineAndCharacterOfPosition(start ?? 0).line + 1;
    return `${line}: ${ts.flattenDiagnosticMessageText(messageText, '\n')}`;
  });
}

const source = readFileSync(fixture, 'utf8');

it('the compiler accepts correct uses, and refuses wrong ones', () => {
  expect(diagnose(source)).toEqual([]);
});

it('every option accepts undefined with exactOptionalPropertyTypes', () => {
  const text = readFileSync(exactFixture, 'utf8');
  expect(diagnose(text, exactFixture, { exactOptionalPropertyTypes: true })).toEqual([]);
});

it('the errors of the compiler say what does not match', () => {
  const shown = diagnose(source.replaceAll('// @ts-expect-error', '//'));
  expect(shown).toHaveLength(source.split('// @ts-expect-error').length - 1);
  expect(shown.join('\n')).toContain('the parameters of the key function do not match those of the method');
  expect(shown.join('\n')).toContain('onBusy returns a type that the method does not return');
  expect(shown.join('\n')).toContain('declare the method async');
  expect(shown.join('\n')).toContain('a skipped call resolves with undefined');
});
