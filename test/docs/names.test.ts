import ts from 'typescript';
import manifest from '../../package.json';
import { nonEmpty } from '../support/non-empty';
import { entryProgram } from './compile';
import { type Table, allPages } from './pages';

const REFERENCE = 'docs/reference.md';

const { program, entries } = entryProgram();
const checker = program.getTypeChecker();

function exportsOf(entry: string): ts.Symbol[] {
  return checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(entries.get(entry)!)!)!);
}

/** The exports of all entry points, by name. */
const exported = new Map(
  [...entries.keys()]
    .flatMap(exportsOf)
    .map((symbol) => [symbol.name, symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol]),
);

const pages = allPages();
const reference = pages.find(({ path }) => path === REFERENCE)!;

/** Returns the tables that follow a marker such as `<!-- options: RunOptions -->`. */
const marked = (marker: string, tables = reference.tables): Table[] => tables.filter(({ notes }) => notes.has(marker));

/** Returns the comma-separated values of a table's marker. */
const valuesOf = ({ notes }: Table, marker: string): string[] => notes.get(marker)?.split(', ') ?? [];

/** Returns the identifier at the start of each code span: `@Leader` gives "Leader", and `run(key, fn)` gives "run". */
const namesIn = (cell = ''): string[] => [...cell.matchAll(/`@?(\w+)[^`]*`/g)].map(([, name]) => name!);

/** Returns the names in the first column. */
const listedIn = ({ rows }: Table): string[] => rows.slice(1).flatMap(([cell]) => namesIn(cell));

const columnsOf = ({ rows }: Table): string[] => rows[0]!.map((heading) => heading.toLowerCase());

/** Returns the public members of an exported type or, for a name such as "list()", the options of that method of `LockService`. */
function membersOf(name: string): ts.Symbol[] {
  const type = name.endsWith('()') ? optionsOf(name.slice(0, -2)) : declaredTypeOf(name);
  if (!type) throw new Error(`${name} is neither an export nor a method with options`);
  return checker
    .getPropertiesOfType(type)
    .filter((member) => !/^(#|__[@#])/.test(member.name)) // private fields and symbols
    .filter((member) => !member.getJsDocTags(checker).some((tag) => tag.name === 'internal'));
}

function declaredTypeOf(name: string): ts.Type | undefined {
  const symbol = exported.get(name);
  return symbol && checker.getDeclaredTypeOfSymbol(symbol);
}

/** Returns the type of the parameter `options` of a method of `LockService`. */
function optionsOf(method: string): ts.Type | undefined {
  const symbol = declaredTypeOf('LockService')!.getProperty(method);
  const [signature] = symbol ? checker.getTypeOfSymbol(symbol).getCallSignatures() : [];
  const options = signature?.parameters.find(({ name }) => name === 'options');
  return options && checker.getTypeOfSymbol(options).getNonNullableType();
}

/** Returns the value after "Default:" in a member's docstring, if it is a code span or a number. */
function defaultOf(member: ts.Symbol): string | undefined {
  const comment = ts.displayPartsToString(member.getDocumentationComment(checker));
  return /Default:\s+(?:`([^`]+)`|(\d[\d,]*)\b)/.exec(comment)?.slice(1).find(Boolean);
}

describe('the reference', () => {
  const memberTables = [...marked('options'), ...marked('members')];
  const typesOf = (table: Table): string[] => [...valuesOf(table, 'options'), ...valuesOf(table, 'members')];
  const membersIn = (table: Table): ts.Symbol[] => typesOf(table).flatMap(membersOf);

  it('is checked against every entry point of the package', () => {
    const published = Object.keys(manifest.exports).filter((path) => path !== './package.json');
    expect([...entries.keys()].sort()).toEqual(published.map((path) => manifest.name + path.slice(1)).sort());
  });

  // The page omits most types. `test/package/public-api.test.ts` checks that every export and member has a docstring.
  it.each([...entries.keys()])('names every class, function and constant of %s', (entry) => {
    // The guide to errors lists the error classes.
    const errors = pages.flatMap(({ tables }) => marked('errors', tables)).flatMap(listedIn);
    const named = [...reference.codes.flatMap(({ code }) => namesIn(`\`${code}\``)), ...errors];
    const values = exportsOf(entry).filter(({ name }) => exported.get(name)!.flags & ts.SymbolFlags.Value);
    expect(
      nonEmpty(values, 'a value')
        .filter(({ name }) => !named.includes(name))
        .map(({ name }) => name),
    ).toEqual([]);
  });

  it('lists each export with entry points that export it', () => {
    const rows = marked('exports').flatMap(({ rows }) => rows.slice(1));
    for (const [names, from] of nonEmpty(rows, 'a row of exports')) {
      for (const entry of from!.replaceAll('`', '').split(', ')) {
        expect(exportsOf(entry).map(({ name }) => name)).toEqual(expect.arrayContaining(namesIn(names)));
      }
    }
  });

  it('lists no member that does not exist', () => {
    const unknown = memberTables.flatMap((table) =>
      listedIn(table)
        .filter((name) => !membersIn(table).some((member) => member.name === name))
        .map((name) => `${table.where}: ${name}`),
    );
    expect(unknown).toEqual([]);
  });

  it('lists every option, and every public member of LockService and Lock', () => {
    // Identifies options by their declaration instead of their name. An inherited option thus needs only one table row, while two
    // separately declared options with the same name, such as the `ttl` of the module and of a call, need one row each.
    const listed = new Set(
      memberTables
        .flatMap((table) => membersIn(table).filter(({ name }) => listedIn(table).includes(name)))
        .flatMap(({ declarations = [] }) => declarations),
    );
    const optionTypes = [...exported.keys()].filter((name) => name.endsWith('Options'));
    expect(optionTypes.length).toBeGreaterThan(15);
    const types = new Set([...optionTypes, 'LockService', 'Lock', ...memberTables.flatMap(typesOf)]);
    const missing = [...types].flatMap((type) =>
      membersOf(type)
        .filter(({ declarations = [] }) => !declarations.some((declaration) => listed.has(declaration)))
        .map(({ name }) => `${type}.${name}`),
    );
    expect(missing).toEqual([]);
  });

  it('has complete tables, unless they are marked as leaving inherited options to another table', () => {
    const missing = memberTables
      .filter(({ notes }) => !notes.has('inherited'))
      .flatMap((table) =>
        membersIn(table)
          .filter(({ name }) => !listedIn(table).includes(name))
          .map(({ name }) => `${table.where}: ${name}`),
      );
    expect(missing).toEqual([]);
  });

  it('lists the options that each method of LockService accepts', () => {
    const listed = marked('calls')
      .flatMap(({ rows }) => rows.slice(1))
      .flatMap(([methods, options]) => namesIn(methods).map((method) => [method, namesIn(options).sort()]));
    const accepted = membersOf('LockService')
      .filter(({ name }) => optionsOf(name))
      .map(({ name }) => [
        name,
        membersOf(`${name}()`)
          .map((option) => option.name)
          .sort(),
      ]);
    expect(Object.fromEntries(listed)).toEqual(Object.fromEntries(accepted));
  });

  it('gives a default and a description for every option', () => {
    for (const table of nonEmpty(marked('options'), 'a table of options')) {
      expect([table.where, columnsOf(table)]).toEqual([table.where, ['option', 'default', 'description']]);
      expect(table.rows.filter((cells) => cells.includes(''))).toEqual([]);
    }
  });

  it('gives the same defaults as the docstrings', () => {
    let compared = 0;
    for (const table of marked('options')) {
      const column = columnsOf(table).indexOf('default');
      for (const member of membersIn(table)) {
        const row = table.rows.find(([cell]) => cell === `\`${member.name}\``);
        const value = defaultOf(member);
        if (!row || value === undefined) continue;
        compared++;
        expect([table.where, member.name, row[column]]).toEqual([table.where, member.name, `\`${value}\``]);
      }
    }
    expect(compared).toBeGreaterThan(20);
  });

  it('is the only page with tables of options or members', () => {
    const listsOptions = (table: Table): boolean => {
      const columns = columnsOf(table);
      // Tables of CLI flags do not match, because `listedIn()` finds only identifiers.
      return columns[0] === 'option' && columns.includes('default') && listedIn(table).length > 0;
    };
    const elsewhere = pages
      .filter((page) => page !== reference)
      .flatMap(({ tables }) => tables)
      .filter((table) => typesOf(table).length > 0 || listsOptions(table));
    expect(elsewhere.map(({ where }) => where)).toEqual([]);
  });
});

it('the table of errors lists all errors', () => {
  const [table, ...others] = pages.flatMap(({ tables }) => marked('errors', tables));
  expect(others).toEqual([]);
  const errors = [...exported.keys()].filter((name) => /^Lock\w+Error$/.test(name));
  expect(listedIn(table!).sort()).toEqual(errors.sort());
});

it('every name that looks like an export is exported', () => {
  const named = pages
    .filter(({ path }) => path !== 'docs/internals/architecture.md') // that page also mentions internal classes
    .flatMap(({ codes }) => codes)
    .filter(({ code }) => /^(Lock\w+|\w+Backend|transactionOf|attachLocks)$/.test(code));
  expect(named.length).toBeGreaterThan(40);
  expect(named.filter(({ code }) => !exported.has(code))).toEqual([]);
});
