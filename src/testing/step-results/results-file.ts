// Reads and extends the file of step results, which test processes share.
import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { ConfigurationError, toError } from '../../core/base/errors.js';
import { readTextFile } from '../../system/text-file.js';
import { isRecord } from './recorded-value.js';

/** A write takes milliseconds, so the process that holds a lock for ten seconds has ended. */
const LOCK_ATTEMPTS = 500;
const LOCK_PAUSE_MS = 20;

/** Recorded values by run, and then by step. */
export type Results = Record<string, Record<string, unknown>>;

/** @throws ConfigurationError if the file exists and has another format, as after a merge conflict */
export function readResults(file: string): Results {
  try {
    const results: unknown = existsSync(file) ? JSON.parse(readTextFile(file)) : {};
    if (isRecord(results) && !Array.isArray(results) && Object.values(results).every(isRecord)) {
      return results as Results;
    }
    throw new Error('expected an object of runs');
  } catch (error) {
    throw new ConfigurationError([
      `cannot read the step results in ${file}: ${toError(error).message}; correct the file or restore it`,
    ]);
  }
}

/** The order of the file does not depend on the order of the tests. A reader never sees half a file. */
export function addResults(file: string, added: Results): void {
  mkdirSync(dirname(file), { recursive: true });
  const lock = `${file}.lock`;
  acquire(lock);
  try {
    const results = readResults(file);
    for (const [run, steps] of Object.entries(added)) results[run] = sorted({ ...results[run], ...steps });
    writeFileSync(`${lock}/next`, `${JSON.stringify(sorted(results), undefined, 2)}\n`);
    renameSync(`${lock}/next`, file);
  } finally {
    rmSync(lock, { recursive: true, force: true });
  }
}

/** Blocks, because a test may have replaced the timers. */
function acquire(lock: string): void {
  for (let attempt = 0; attempt < LOCK_ATTEMPTS; attempt++) {
    try {
      return mkdirSync(lock);
    } catch (error) {
      if ((error as { readonly code?: string }).code !== 'EEXIST') throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, LOCK_PAUSE_MS);
    }
  }
}

function sorted<T>(record: Readonly<Record<string, T>>): Record<string, T> {
  return Object.fromEntries(Object.entries(record).sort(([a], [b]) => (a < b ? -1 : 1)));
}
