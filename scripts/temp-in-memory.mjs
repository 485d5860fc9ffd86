// Moves the temporary folder to a file system in memory, where the SQLite and file stores do not wait for `fsync`.
import { chmodSync, mkdtempSync, rmSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';

const SHARED_MEMORY = '/dev/shm';
/** A container has only 64 MB there by default. */
const MIN_FREE_BYTES = 2 * 1024 ** 3;

/** Applies to this process and its children. Does nothing if `TMPDIR` is set. */
export function keepTempFilesInMemory() {
  if (process.env.TMPDIR !== undefined) return;
  try {
    const { bavail, bsize } = statfsSync(SHARED_MEMORY);
    if (bavail * bsize < MIN_FREE_BYTES) return;
    const folder = mkdtempSync(join(SHARED_MEMORY, 'pulsework-'));
    // Some tests start a process as another user.
    chmodSync(folder, 0o1777);
    process.env.TMPDIR = folder;
    process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
  } catch {
    // This system has no such folder, or it is read-only. The tests use the disk.
  }
}
