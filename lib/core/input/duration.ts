import ms from 'ms';
import { type Check, emitWarning, expected, show, unwrapped } from './checks';
import { MAX_TIMER_MS } from '../runtime/clock';
import { LockConfigError } from '../errors';

/** A text with a smaller number, in ms, must name its unit: whoever writes `'10'` means seconds. */
const MIN_WITHOUT_UNIT = 30;

const DAY = 86_400_000;

/** Converts a duration to ms, from a number or from a text such as `'30s'` or `'1m 30s'`. `max` may be `Infinity`. */
export function duration(min: number, max: number = MAX_TIMER_MS): Check<number> {
  const longestFinite = max === Infinity ? MAX_TIMER_MS : max;
  return (name, value) => {
    const parsed = typeof value === 'string' ? (parsedBefore.get(value) ?? parse(value)) : value;
    if (typeof parsed === 'number' && parsed >= min && (parsed <= longestFinite || parsed === max)) {
      if (unclear.get(value)?.has(name) === false) warn(name, value as string, parsed, longestFinite);
      return parsed;
    }
    const isTooLong = typeof parsed === 'number' && parsed > longestFinite;
    const unit = /^\s*\d+\s*$/.test(String(value)) ? 'with a unit, ' : '';
    const limit = isTooLong
      ? `at most ${Math.floor(longestFinite / DAY)} days${max === Infinity ? ' or Infinity' : ''}`
      : `at least ${min} ms, ${unit}such as "30s" or "5m"`;
    const { message } = expected(name, `a duration of ${limit}`, value);
    throw new LockConfigError(max === Infinity && !isTooLong ? `${message} For no limit, write Infinity.` : message);
  };
}

/** Most texts are constants that each call passes again. */
const parsedBefore = new Map<string, number>();

/** Those of them that people often mean otherwise, with the options whose warning was given. */
const unclear = new Map<unknown, Set<string>>();

/** A number without a unit, which may be meant in seconds, or with an "M", in months. */
const UNCLEAR = /^([\d.]+)\s*(M?)$/;

/** `undefined` if it is no duration. */
function parse(given: string): number | undefined {
  const text = unwrapped(given).replace(/\s+/g, ' ');
  const ms = read(text);
  if (ms !== undefined && parsedBefore.size < 100) {
    parsedBefore.set(given, ms);
    if (ms > 0 && UNCLEAR.test(text)) unclear.set(given, new Set());
  }
  return ms;
}

/** Says how the text is read, and how to write what else may be meant, if the option accepts that. */
function warn(name: string, given: string, time: number, max: number): void {
  unclear.get(given)!.add(name);
  const [, number, isMonths] = UNCLEAR.exec(unwrapped(given))!;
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
    return undefined; // ms throws for an empty or very long text, and returns undefined for other invalid ones
  }
}
