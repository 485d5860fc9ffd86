// Maps SQLite and file system errors to Pulsework codes. Drivers report the result code as a name, as a number, or in
// the message.
import { PulseworkError, toError, type ErrorCode } from '../../../core/base/errors.js';
import { ERROR_CODE_BY_ERRNO, FILE_SYSTEM_ADVICE_BY_CODE } from '../../../core/formats/file-system-codes.js';

/** The relevant primary result codes. An extended code has its primary code in the low byte. */
const RESULT_CODE_NAMES: Readonly<Record<number, string>> = {
  3: 'PERM',
  5: 'BUSY',
  6: 'LOCKED',
  8: 'READONLY',
  10: 'IOERR',
  11: 'CORRUPT',
  13: 'FULL',
  14: 'CANTOPEN',
  26: 'NOTADB',
};

const ERROR_CODE_BY_RESULT: Readonly<Record<string, ErrorCode>> = {
  ...ERROR_CODE_BY_ERRNO,
  BUSY: 'STORE_LOCKED',
  IN_TRANSACTION: 'STORE_LOCKED',
  LOCKED: 'STORE_LOCKED',
  FULL: 'STORE_FULL',
  PERM: 'STORE_NOT_WRITABLE',
  READONLY: 'STORE_NOT_WRITABLE',
  CANTOPEN: 'STORE_NOT_WRITABLE',
  CORRUPT: 'STORE_FORMAT_UNKNOWN',
  NOTADB: 'STORE_FORMAT_UNKNOWN',
};

const REMEDY_BY_ERROR_CODE: Readonly<Partial<Record<ErrorCode, string>>> = {
  ...FILE_SYSTEM_ADVICE_BY_CODE,
  STORE_LOCKED:
    'the database is locked by another process or by an open transaction; stop that process or finish the transaction',
  STORE_FORMAT_UNKNOWN: 'use another path, or move the file away to start with an empty store',
};

/** Converts an error from the operation `doing`. @param name the store name, for example `sqlite /var/lib/broker.db` */
export function translateSqliteError(name: string, doing: string, cause: unknown): PulseworkError {
  if (cause instanceof PulseworkError) return cause;
  const code = ERROR_CODE_BY_RESULT[resultCodeNameOf(cause) ?? ''] ?? 'STORE_FAILED';
  const remedy = REMEDY_BY_ERROR_CODE[code];
  const message = `store "${name}": ${doing} failed with ${toError(cause).message}`;
  return new PulseworkError(code, remedy === undefined ? message : `${message}; ${remedy}`, { cause });
}

/** Whether the database is locked, or the connection already has an open transaction. */
export function isBusy(error: unknown): boolean {
  return ERROR_CODE_BY_RESULT[resultCodeNameOf(error) ?? ''] === 'STORE_LOCKED';
}

/** After an I/O error the last write may be lost, and the page cache cannot be trusted. */
export function isDiskFault(error: unknown): boolean {
  return resultCodeNameOf(error) === 'IOERR';
}

/** Returns the primary result name, such as `BUSY`, or the file system's error code. */
function resultCodeNameOf(error: unknown): string | undefined {
  const { code, rawCode, errcode, message } = toError(error) as Error & Readonly<Record<string, unknown>>;
  if (/(?:within|inside) a transaction/.test(message)) return 'IN_TRANSACTION';
  const number = [errcode, rawCode, Number(/: (\d+)"?\)$/.exec(message)?.[1])].find(isResultCode);
  if (number !== undefined) return RESULT_CODE_NAMES[number & 0xff];
  if (typeof code !== 'string') return undefined;
  return /^SQLITE_([A-Z]+)/.exec(code)?.[1] ?? code;
}

function isResultCode(value: unknown): value is number {
  return typeof value === 'number' && Number.isInteger(value);
}

/** Ignores cleanup errors: SQLite has already rolled back, or process exit will release the lock. */
export function ignoreErrors(act: () => void): void {
  try {
    act();
  } catch {
    return;
  }
}
