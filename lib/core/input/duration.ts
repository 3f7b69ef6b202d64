import ms from 'ms';
import { type Check, emitWarning, expected, show, unwrapped } from './checks';
import { MAX_TIMER_MS } from '../runtime/clock';
import { LockConfigError } from '../errors';

/**
 * A string without a unit is read as ms. Below this value it is rejected, because a user who writes `'10'`
 * means seconds.
 */
const MIN_WITHOUT_UNIT = 30;

const DAY = 86_400_000;

/**
 * Creates a check that converts a number, or a string such as `'30s'` or `'1m 30s'`, to ms. `max` may be `Infinity`.
 */
export function duration(min: number, max: number = MAX_TIMER_MS): Check<number> {
  const longestFinite = max === Infinity ? MAX_TIMER_MS : max;
  return (name, value) => {
    const parsed = typeof value === 'string' ? (parseCache.get(value) ?? parse(value)) : value;
    const isValid = typeof parsed === 'number' && parsed >= min && (parsed <= longestFinite || parsed === max);
    if (!isValid) {
      const isTooLong = typeof parsed === 'number' && parsed > longestFinite;
      throw invalidDuration(name, value, { min, longestFinite, allowsInfinity: max === Infinity, isTooLong });
    }

    const needsWarning = ambiguous.get(value)?.has(name) === false;
    if (needsWarning) warn(name, value as string, parsed, longestFinite);
    return parsed;
  };
}

/** Creates the error for a value that is not a duration, or is out of range. */
function invalidDuration(
  name: string,
  value: unknown,
  facts: { min: number; longestFinite: number; allowsInfinity: boolean; isTooLong: boolean },
): LockConfigError {
  const { min, longestFinite, allowsInfinity, isTooLong } = facts;
  const isBareNumber = typeof value !== 'object' && /^\s*\d+\s*$/.test(String(value));
  const unit = isBareNumber ? 'with a unit, ' : '';
  const days = Math.floor(longestFinite / DAY);
  const orInfinity = allowsInfinity ? ' or Infinity' : '';
  const limit = isTooLong ? `at most ${days} days${orInfinity}` : `at least ${min} ms, ${unit}such as "30s" or "5m"`;

  const { message } = expected(name, `a duration of ${limit}`, value);
  return new LockConfigError(allowsInfinity && !isTooLong ? `${message} For no limit, write Infinity.` : message);
}

/** Caches parsed strings, because most are constants that every call passes again. */
const parseCache = new Map<string, number>();

/**
 * Maps each duration string with an ambiguous unit to the names of the options that have already caused a
 * warning about it.
 */
const ambiguous = new Map<unknown, Set<string>>();

/**
 * Matches a number without a unit (read as ms, perhaps meant as seconds) or with "M" (read as minutes, perhaps
 * meant as months).
 */
const AMBIGUOUS_UNIT = /^([\d.]+)\s*(M?)$/;

/** Parses a duration and caches the result. Returns `undefined` if the string is invalid. */
function parse(given: string): number | undefined {
  const text = unwrapped(given).replace(/\s+/g, ' ');
  const ms = read(text);
  if (ms !== undefined && parseCache.size < 100) {
    parseCache.set(given, ms);
    if (ms > 0 && AMBIGUOUS_UNIT.test(text)) ambiguous.set(given, new Set());
  }
  return ms;
}

/**
 * Warns that a duration's unit is ambiguous, and says how it is read.
 * Suggests the other unit too, if that value is at most `max`.
 */
function warn(name: string, given: string, time: number, max: number): void {
  ambiguous.get(given)!.add(name);

  const [, number, isMonths] = AMBIGUOUS_UNIT.exec(unwrapped(given))!;
  const rounded = ms(time);
  const exact = readPart(rounded) === time ? rounded : `${time / 1_000}s`;
  const other = isMonths ? `${Number(number) * 30}d` : `${number}s`;
  const or = readPart(other)! <= max ? `, or "${other}"` : '';
  emitWarning('UNIT', `"${name}": ${show(given)} is read as "${exact}". Write that${or}.`);
}

function read(text: string): number | undefined {
  if (/^infinity$/i.test(text)) return Infinity;

  const parts = text.split(/(?<=[a-z])\s*(?=\d)/i); // "1m30s", "1m 30s"
  const hasUnit = /[a-z]$/i.test(text);
  if (parts.length > 1 && !hasUnit) return undefined; // "1m30"

  const sum = parts.reduce((total, part) => total + (readPart(part) ?? NaN), 0);
  const isClear = hasUnit || sum === 0 || sum >= MIN_WITHOUT_UNIT;
  return isClear && !Number.isNaN(sum) ? sum : undefined;
}

function readPart(text: string): number | undefined {
  try {
    return ms(text as Parameters<typeof ms>[0]);
  } catch {
    return undefined; // ms throws for an empty or very long string, and returns undefined for other invalid strings
  }
}
