// The stores under two rules of Windows: a folder cannot be synced, and a file that is open cannot be replaced.
import files, { type FileHandle } from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { AttemptStore } from 'pulsework';
import { fileAttemptStore } from 'pulsework/file';
import { sqliteStore } from 'pulsework/sqlite';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { sqliteDrivers } from '../support/fixtures/metadata-places.js';

const { open, rename } = files;
/** The file is compacted at 10,000 lines. */
const CHANGES = 12_000;

let folder: string;
let pathByHandle: Map<FileHandle, string>;

const openPaths = (): string[] => [...pathByHandle].filter(([{ fd }]) => fd >= 0).map(([, path]) => path);
const notPermitted = (): Promise<never> => Promise.reject(Object.assign(new Error('EPERM'), { code: 'EPERM' }));

beforeEach(async () => {
  folder = await files.realpath(await files.mkdtemp(join(tmpdir(), 'pulsework-windows-')));
  pathByHandle = new Map();
  vi.spyOn(files, 'open').mockImplementation(async (path, flags, mode) => {
    const handle = await open(path, flags, mode);
    if ((await handle.stat()).isDirectory()) handle.sync = notPermitted;
    pathByHandle.set(handle, String(path));
    return handle;
  });
  vi.spyOn(files, 'rename').mockImplementation(async (from, to) => {
    if (openPaths().includes(String(to))) return notPermitted();
    await rename(from, to);
    for (const [handle, path] of pathByHandle) if (path === from) pathByHandle.set(handle, String(to));
  });
  syncBuiltinESMExports();
});

afterEach(async () => {
  vi.restoreAllMocks();
  syncBuiltinESMExports();
  await files.rm(folder, { recursive: true });
});

async function changeOneRecordOften(store: AttemptStore): Promise<void> {
  for (let done = 0; done < CHANGES; done += 1_000) {
    await Promise.all(Array.from({ length: 1_000 }, async (_, at) => store.end('a', { attempts: done + at + 1 })));
  }
}

async function readBack(path: string): Promise<{ lines: number; attempts: number | undefined }> {
  const lines = (await files.readFile(path, 'utf8')).trimEnd().split('\n').length;
  const store = fileAttemptStore({ path });
  await store.open();
  const attempts = (await store.find('a'))?.attempts;
  await store.close();
  return { lines, attempts };
}

it("the broker's store closes the folder that it could not sync", async () => {
  const store = sqliteStore({ dir: join(folder, 'broker'), driver: sqliteDrivers['libsql'] });
  await store.open();
  await store.close();

  expect([...pathByHandle.values()]).toContain(folder);
  expect(openPaths()).toEqual([]);
});

it('the attempt store compacts its file', async () => {
  const path = join(folder, 'attempts');
  const store = fileAttemptStore({ path });
  await store.open();
  await changeOneRecordOften(store);
  await store.close();

  expect(await readBack(path)).toEqual({ lines: 1_002, attempts: CHANGES });
  expect(openPaths()).toEqual([]);
});

it('the attempt store keeps appending while another program has its file open', async () => {
  const path = join(folder, 'attempts');
  const store = fileAttemptStore({ path });
  await store.open();
  const scanner = await files.open(path);
  await changeOneRecordOften(store);
  await store.close();
  await scanner.close();

  expect(await readBack(path)).toEqual({ lines: CHANGES + 1, attempts: CHANGES });
  expect(openPaths()).toEqual([]);
});
