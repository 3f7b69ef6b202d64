import { messageOf } from '../../kit/unavailable';
import { codeOf, type Fault } from '../database/failures';

export const State = {
  serializationFailure: '40001',
  deadlock: '40P01',
  lockNotAvailable: '55P03',
  queryCanceled: '57014',
  inFailedTransaction: '25P02',
  undefinedTable: '42P01',
  undefinedColumn: '42703',
  undefinedSchema: '3F000',
  insufficientPrivilege: '42501',
} as const;

/** From https://www.postgresql.org/docs/current/errcodes-appendix.html */
const FAULTS: Readonly<Record<string, Fault>> = {
  [State.serializationFailure]: 'conflict',
  [State.deadlock]: 'conflict',
  [State.lockNotAvailable]: 'locked',
  [State.queryCanceled]: 'cancelled',
  [State.inFailedTransaction]: 'aborted',
  [State.undefinedTable]: 'noTable',
  [State.undefinedColumn]: 'otherShape',
  '42804': 'otherShape', // a column of another type
  '42883': 'otherShape', // no such operator for these types
  '22P02': 'otherShape', // text where a number was expected
  '42P08': 'otherShape', // varchar instead of text
  '22001': 'otherShape', // a column that is too short
  '22003': 'otherShape', // integer instead of bigint
  '23502': 'otherShape', // the table has an extra column that requires a value
  '42P10': 'otherShape', // the key is not unique
  '23505': 'exists', // a duplicate key in the system catalogue
  '42P04': 'exists',
  '42P06': 'exists', // the schema already exists
  '42P07': 'exists',
  '42710': 'exists',
  '28000': 'refused',
  '28P01': 'refused', // wrong password
  '3D000': 'refused', // no such database
  [State.undefinedSchema]: 'refused',
  [State.insufficientPrivilege]: 'refused',
  '25006': 'readOnly',
  '53300': 'full',
  '26000': 'unprepared', // no such statement
  '42P05': 'unprepared', // another client of the pooler has already prepared a statement with this name
  '0A000': 'unprepared', // a column of the statement's result was altered after the statement was prepared
};

/** Poolers use the same code for a rejected login and an unavailable server: PgBouncer 08P01, Supavisor XX000. */
const POOLER_CODES = ['08P01', 'XX000'] as readonly unknown[];
const REFUSED = /authentication failed|no such (user|database)|database ".{0,100}" does not exist|user not found/i;

export function diagnosePostgres(error: unknown): Fault | undefined {
  const code = codeOf(error);
  if (POOLER_CODES.includes(code) && REFUSED.test(messageOf(error))) return 'refused';
  return FAULTS[code ?? ''];
}

export function hasState(error: unknown, state: string): boolean {
  return codeOf(error) === state;
}

/**
 * Matches the codes for a failure of the connection or the whole server. The statement may still have been executed.
 */
const FATAL = /^(08|53|57P0|58|XX|25P0[34])/;

/**
 * Returns whether the server rejected only the statement, not the connection.
 * Decides by `code`, because `severity` is localised.
 */
export function isRefusal(error: unknown): boolean {
  const { code, severity } = (error ?? {}) as { code?: unknown; severity?: unknown };
  if (typeof severity !== 'string' || typeof code !== 'string') return false;
  return !FATAL.test(code) || diagnosePostgres(error) === 'refused';
}
