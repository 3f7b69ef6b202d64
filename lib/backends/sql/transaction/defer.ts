import type { LateStatements } from './late-statements';

/** A call of the driver's `query`, `execute` or `prepare`. */
interface DriverCall {
  readonly client: object;
  readonly args: readonly unknown[];
  call(args: readonly unknown[]): unknown;
}

/** The nesting of the arguments of a bulk insert: `[{ values: [[[1, 'a']]] }]`. */
const ARGUMENT_DEPTH = 5;

/** The methods through which the drivers convert a value. A copy could lose such a method, or the state it reads. */
const CONVERSIONS = ['toJSON', 'toPostgres', 'toSqlString'];

/** Adds a call to the late statements, and returns a substitute for the driver's return value. */
export function defer(late: LateStatements, { client, args, call }: DriverCall): unknown {
  // The drivers read arguments during the call, so the caller may reuse them at once.
  const saved = copyOf(args, ARGUMENT_DEPTH) as unknown[];
  const send = (): unknown => call(saved);
  const [statement] = args;
  const callback = args.at(-1);

  // pg returns a cursor, a stream or a `Query` itself, and reports errors through that object.
  const isSubmittable = typeof (statement as { submit?: unknown } | undefined)?.submit === 'function';
  if (isSubmittable) {
    late.add(() => call(args));
    return statement;
  }

  if (typeof callback === 'function') {
    late.add(() => {
      try {
        send();
      } catch (error) {
        process.nextTick(callback, error);
      }
    });
    return undefined;
  }

  if (isMysql2(client)) {
    // The caller needs the driver's event emitter now, so send this statement and the earlier ones. They cannot commit
    // by themselves, since "autocommit" is off, and the empty entry ensures that a commit or rollback follows.
    late.sendAll();
    late.add(() => undefined);
    return send();
  }

  return new Promise((resolve, reject) => {
    late.add(() => {
      try {
        resolve(send());
      } catch (error) {
        reject(error);
      }
    });
  });
}

/** Checks for mysql2's callback API, whose callers expect no promise. */
export function isMysql2(client: object): boolean {
  return 'promise' in client;
}

/** Copies arrays, plain objects and dates. `structuredClone` would reject callbacks, and convert Buffers. */
function copyOf(value: unknown, depth: number): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Object.getPrototypeOf(value) === Date.prototype) return new Date(value as Date);

  const convertsItself = CONVERSIONS.some((method) => method in value);
  if (depth === 0 || convertsItself) return value;
  if (Array.isArray(value)) return value.map((item) => copyOf(item, depth - 1));
  if (Object.getPrototypeOf(value) !== Object.prototype) return value;

  const entries = Object.entries(value).map(([name, item]) => [name, copyOf(item, depth - 1)]);
  return Object.fromEntries(entries);
}
