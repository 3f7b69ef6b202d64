import { inspect } from 'node:util';
import { fc } from '../support/properties';

/** Any non-empty, well-formed string. */
export const anyText = fc.string({ unit: 'binary', minLength: 1 });

/** Returns non-empty strings that consist of these parts. */
export function textOf(parts: Iterable<string>): fc.Arbitrary<string> {
  return fc.string({ unit: fc.constantFrom(...parts), minLength: 1 });
}

/** The parts of a generated password that occur in no message. */
const SECRETS = ['Zq7x', '40917'];

/** Passwords with reserved characters, most often with those that split a URL. */
export const passwords = fc.string({
  unit: fc.oneof(
    fc.constantFrom(...SECRETS),
    fc.constantFrom(...'#/?@=&$'),
    fc.constantFrom(...'!"%\'()*+,-.:;<>[\\]^_`{|}~'),
  ),
  minLength: 1,
});

/** Expects that neither the message, the properties nor the `cause` of an error show a part of `passwords`. */
export function expectNoPassword(error: unknown): void {
  expect(inspect(error, { depth: 9 })).not.toMatch(new RegExp(SECRETS.join('|'), 'i'));
}

/** Returns the error that `parse` throws, or `undefined` if the input is accepted. */
export function rejectionOf(parse: () => unknown): Error | undefined {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0; // mapping stack traces to the sources would take most of the tests' time
  try {
    parse();
    return undefined;
  } catch (error) {
    return error as Error;
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

/** Expects that `parse` either accepts its input or throws an error of this class. */
export function expectOnly(errorClass: new (...args: never[]) => Error, parse: () => unknown): void {
  const error = rejectionOf(parse);
  if (error) expect(error).toBeInstanceOf(errorClass);
}

/** Hides the warnings about unusual input in the current test file. */
export function hideWarnings(): void {
  beforeAll(() => jest.spyOn(process, 'emitWarning').mockImplementation());
  afterAll(() => jest.restoreAllMocks());
}
