// An exclusive file lock, since Node has no advisory locks. Each process creates its own lock file and then checks for
// others. If two race, at least one sees the other, so they never both hold the lock. Locks of dead processes are
// removed.
import { readdir, readlink, realpath, rm, writeFile } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { PulseworkError } from '../../core/base/errors.js';
import type { ProcessTable } from '../../ports/process-table.js';
import { errnoOf } from './file-errors.js';

/** Paths locked by this process. The PID in a lock file is not enough, because PIDs are reused. */
const lockedPaths = new Set<string>();

export interface FileLock {
  /** The locked file, with all symlinks resolved. */
  readonly path: string;
  release(): Promise<void>;
}

/** @throws PulseworkError STORE_LOCKED, or a file system error */
export async function lockFile(
  given: string,
  processes: ProcessTable,
  takeOverFromOtherHosts: boolean,
): Promise<FileLock> {
  const path = await resolveSymlinks(resolve(given));
  if (lockedPaths.has(path)) throw lockedError(path, 'already open in this process; reuse the existing store instance');
  lockedPaths.add(path);
  const own = `${path}.lock-${processes.host}-${processes.processId}`;
  const release = async (): Promise<void> => {
    lockedPaths.delete(path);
    await rm(own, { force: true });
  };
  try {
    await writeFile(own, `process ${processes.processId} on ${processes.host}\n`);
    for (const other of await listOtherLockFiles(path, own)) {
      const holder = describeLockHolder(other, path, processes, takeOverFromOtherHosts);
      if (holder !== undefined) throw lockedError(path, holder);
      await rm(other, { force: true });
    }
  } catch (error) {
    await release();
    throw error;
  }
  return { path, release };
}

/** Also works if the file does not exist yet. Compaction would replace an unresolved link instead of its target. */
async function resolveSymlinks(path: string): Promise<string> {
  try {
    return await realpath(path);
  } catch (error) {
    if (errnoOf(error) !== 'ENOENT') throw error;
  }
  const folder = await realpath(dirname(path));
  const target = await readlink(path).catch(() => undefined);
  return target === undefined ? join(folder, basename(path)) : resolveSymlinks(resolve(folder, target));
}

async function listOtherLockFiles(path: string, own: string): Promise<string[]> {
  const folder = dirname(path);
  const names = await readdir(folder);
  return names
    .filter((name) => name.startsWith(`${basename(path)}.lock-`))
    .map((name) => join(folder, name))
    .filter((lock) => lock !== own);
}

/** Describes the lock holder, or returns undefined if the lock is stale. */
function describeLockHolder(
  lock: string,
  path: string,
  processes: ProcessTable,
  takeOverFromOtherHosts: boolean,
): string | undefined {
  const match = /^(.*)-(\d+)$/.exec(lock.slice(`${path}.lock-`.length));
  const host = match?.[1] ?? 'unknown';
  const processId = Number(match?.[2] ?? 0);
  if (host === processes.host) {
    return processes.isAlive(processId)
      ? `process ${processId} has the store open; close the store in that process first`
      : undefined;
  }
  if (takeOverFromOtherHosts) return undefined;
  return `process ${processId} on host ${host} holds the lock on the store; if that process is no longer running, delete ${lock} or set takeOverFromOtherHosts`;
}

function lockedError(path: string, holder: string): PulseworkError {
  return new PulseworkError('STORE_LOCKED', `attempt store ${JSON.stringify(path)}: ${holder}`);
}
