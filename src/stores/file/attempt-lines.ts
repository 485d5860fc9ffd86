// The attempt file format: a header line, then one line per change. Each line holds a complete record, so the last line
// for a key wins and the file can be compacted to one line per record.
import type { AttemptState, StoredAttempt } from '../../core/formats/attempt-records.js';
import { PulseworkError } from '../../core/base/errors.js';

const FILE_FORMAT_NAME = 'pulsework-attempts';
const FILE_FORMAT_VERSION = 1;
export const FILE_HEADER_LINE = `${FILE_FORMAT_NAME} ${FILE_FORMAT_VERSION}\n`;

/** `state attempts deaths notBefore "key"`, or `deleted "key"`. JSON leaves U+2028 and U+2029 unescaped, hence the `s` flag. */
const RECORD_LINE_PATTERN = /^(open|alone|closed|suspect) (\d{1,15}) (\d{1,15}) (-|\d{1,16}) (".*")$/s;
const DELETED_LINE_PATTERN = /^deleted (".*")$/s;
/** Larger numbers are capped, because a line that does not match its pattern makes the whole file unreadable. */
const MAX_ATTEMPTS = 10 ** 15 - 1;
const MAX_TIME_MS = Number.MAX_SAFE_INTEGER;

export function formatAttemptLine(key: string, stored: StoredAttempt | undefined): string {
  if (stored === undefined) return `deleted ${JSON.stringify(key)}\n`;
  const { state, attempts, deaths, notBeforeMs } = stored;
  const notBefore =
    notBeforeMs === undefined ? '-' : String(Math.min(MAX_TIME_MS, Math.max(0, Math.ceil(notBeforeMs))));
  return `${state} ${Math.min(attempts, MAX_ATTEMPTS)} ${deaths} ${notBefore} ${JSON.stringify(key)}\n`;
}

/**
 * Parses the records, least recently updated first. Ignores text after the last newline, which is an unconfirmed write
 * interrupted by a crash.
 * @throws PulseworkError STORE_FORMAT_UNKNOWN
 */
export function parseAttempts(text: string, path: string): Map<string, StoredAttempt> {
  const records = new Map<string, StoredAttempt>();
  if (text === '') return records;
  const lines = text.slice(0, text.lastIndexOf('\n') + 1).split('\n');
  checkHeader(lines[0] ?? '', path);
  for (let at = 1; at < lines.length - 1; at++) {
    const line = lines[at] ?? '';
    const parsed = parseLine(line);
    if (parsed === undefined) throw unknownFormatError(path, `line ${at + 1} of the file is corrupt`);
    const [key, stored] = parsed;
    records.delete(key);
    if (stored !== undefined) records.set(key, stored);
  }
  return records;
}

function checkHeader(line: string, path: string): void {
  const [format, version] = line.split(' ');
  if (format !== FILE_FORMAT_NAME) throw unknownFormatError(path, 'the file is not an attempt store');
  if (version !== String(FILE_FORMAT_VERSION)) {
    throw unknownFormatError(
      path,
      `it has format version ${version ?? 'unknown'}, but this Pulsework release supports version ${FILE_FORMAT_VERSION}`,
    );
  }
}

function parseLine(line: string): [key: string, stored: StoredAttempt | undefined] | undefined {
  const deleted = DELETED_LINE_PATTERN.exec(line);
  const record = RECORD_LINE_PATTERN.exec(line);
  const key = parseKey(deleted?.[1] ?? record?.[5] ?? '');
  if (key === undefined) return undefined;
  if (record === null) return [key, undefined];
  const [, state, attempts, deaths, notBefore] = record;
  const notBeforeMs = notBefore === '-' ? undefined : Number(notBefore);
  return [key, { state: state as AttemptState, attempts: Number(attempts), deaths: Number(deaths), notBeforeMs }];
}

function parseKey(json: string): string | undefined {
  try {
    return JSON.parse(json) as string;
  } catch {
    return undefined;
  }
}

function unknownFormatError(path: string, rule: string): PulseworkError {
  const remedy = 'use another path, or move the file away to start with an empty store';
  return new PulseworkError('STORE_FORMAT_UNKNOWN', `attempt store ${JSON.stringify(path)}: ${rule}; ${remedy}`);
}
