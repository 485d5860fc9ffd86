// The file attempt store only: its format, writes, lock and disk failures.
import { spawnSync } from 'node:child_process';
import {
  mkdir,
  mkdtemp,
  open,
  readFile,
  readdir,
  rm,
  rmdir,
  stat,
  symlink,
  writeFile,
  type FileHandle,
} from 'node:fs/promises';
import { hostname, tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import type { AttemptStore } from 'pulsework';
import { fileAttemptStore, type FileAttemptStoreOptions } from 'pulsework/file';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { skipWithoutUnixFeature } from '../../../support/platform.js';

let folder: string;
let path: string;
const stores: AttemptStore[] = [];

function newStore(options: Partial<FileAttemptStoreOptions> = {}): AttemptStore {
  const store = fileAttemptStore({ path, ...options });
  stores.push(store);
  return store;
}

async function openStore(options?: Partial<FileAttemptStoreOptions>): Promise<AttemptStore> {
  const store = newStore(options);
  await store.open();
  return store;
}

/** Closes and opens again: what is known then was in the file. */
async function reopened(store: AttemptStore): Promise<AttemptStore> {
  await store.close();
  return openStore();
}

/** All file handles of this process share it. */
async function handlePrototype(): Promise<FileHandle> {
  const handle = await open(join(folder, 'any'), 'w');
  await handle.close();
  return Object.getPrototypeOf(handle) as FileHandle;
}

type Write = (...args: unknown[]) => Promise<{ readonly bytesWritten: number }>;

function failure(errno: string): Error {
  return Object.assign(new Error(`${errno}: played`), { code: errno });
}

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'pulsework-file-store-'));
  path = join(folder, 'attempts.log');
});

afterEach(async () => {
  vi.restoreAllMocks();
  for (const store of stores.splice(0)) await store.close();
  await rm(folder, { recursive: true });
});

describe('the file that stores delivery attempt counts', () => {
  it('starts with a version header, followed by one line per change in the version 1 format', async () => {
    const store = await openStore();
    await store.begin('a', { attempt: 3, alone: false });
    await store.begin('b"', { attempt: 1, alone: true });
    await store.end('a', { attempts: 3, notBeforeMs: 1_700_000_000_000.2 });
    await store.delete('a');

    expect(await readFile(path, 'utf8')).toBe(
      'pulsework-attempts 1\nopen 2 0 - "a"\nalone 0 0 - "b\\""\nclosed 3 0 1700000000001 "a"\ndeleted "a"\n',
    );
  });

  it('is compacted on open, and messages that were being handled when the process crashed are marked as crash suspects', async () => {
    await writeFile(path, 'pulsework-attempts 1\nopen 2 0 - "a"\nalone 0 0 - "b"\nclosed 1 0 - "c"\ndeleted "c"\n');
    await openStore();

    expect(await readFile(path, 'utf8')).toBe('pulsework-attempts 1\nsuspect 2 0 - "a"\nsuspect 1 1 - "b"\n');
  });

  it.each(['open 5 0', 'closed 5 0 - "b', '\0\0\0\0'])('ignores the truncated last line %j', async (torn) => {
    await writeFile(path, `pulsework-attempts 1\nclosed 2 0 - "a"\n${torn}`);
    const store = await openStore();

    expect(await store.find('a')).toMatchObject({ attempts: 2 });
    expect(await store.find('b')).toBeUndefined();
    await store.end('b', { attempts: 1 });
    expect(await (await reopened(store)).find('b')).toMatchObject({ attempts: 1 });
  });

  it.each(['open 5 0', 'wrong 1 0 - "b"', 'closed -1 0 - "b"', 'closed 1 0 - b', ''])(
    'is rejected with the line number if the corrupt line %j is not the last',
    async (line) => {
      await writeFile(path, `pulsework-attempts 1\nclosed 2 0 - "a"\n${line}\nclosed 2 0 - "c"\n`);

      await expect(newStore().open()).rejects.toMatchObject({
        code: 'STORE_FORMAT_UNKNOWN',
        message: expect.stringContaining('line 3 of the file is corrupt') as string,
      });
    },
  );

  it('of a newer version is rejected with the version and left unchanged', async () => {
    const text = 'pulsework-attempts 2\nsomething new\n';
    await writeFile(path, text);

    await expect(newStore().open()).rejects.toMatchObject({
      code: 'STORE_FORMAT_UNKNOWN',
      message: expect.stringContaining(
        'it has format version 2, but this Pulsework release supports version 1',
      ) as string,
    });
    expect(await readFile(path, 'utf8')).toBe(text);
  });

  it('is rejected with STORE_FORMAT_UNKNOWN and left unchanged if its format is not recognised', async () => {
    await writeFile(path, 'root:x:0:0\n');

    await expect(newStore().open()).rejects.toMatchObject({ code: 'STORE_FORMAT_UNKNOWN' });
    expect(await readFile(path, 'utf8')).toBe('root:x:0:0\n');
  });
});

describe('the file store for delivery attempt counts', () => {
  it('groups concurrent calls into one write, and later calls into the next', async () => {
    const store = await openStore();
    const write = vi.spyOn(await handlePrototype(), 'write');
    const begun = Array.from({ length: 64 }, (_, n) => store.begin(`key-${n}`, { attempt: 1, alone: false }));
    await vi.waitFor(() => expect(write).toHaveBeenCalledTimes(1), 60_000);
    const later = Array.from({ length: 64 }, (_, n) => store.delete(`key-${n}`));
    await Promise.all([...begun, ...later]);

    expect(write).toHaveBeenCalledTimes(2);
  });

  it('resolves begin() only after the attempt has been written to the file', async () => {
    const store = await openStore();
    let letThrough: () => void = () => undefined;
    const gate = new Promise<void>((resolve) => (letThrough = resolve));
    const prototype = await handlePrototype();
    const write = Reflect.get(prototype, 'write') as Write;
    vi.spyOn(prototype, 'write').mockImplementation(async function (this: FileHandle, ...args: unknown[]) {
      await gate;
      return write.apply(this, args);
    } as never);
    let begun = false;
    const begin = store.begin('a', { attempt: 1, alone: false }).then(() => (begun = true));
    await new Promise((resolve) => setImmediate(resolve));
    expect(begun).toBe(false);
    letThrough();
    await begin;

    expect(await readFile(path, 'utf8')).toContain('open 0 0 - "a"\n');
  });

  it("compacts its file to under 1 MiB over 32,000 attempts, without losing a pending message's attempt count", async () => {
    const store = await openStore();
    await store.end('waits', { attempts: 4 });
    for (let round = 0; round < 500; round++) {
      const keys = Array.from(
        { length: 64 },
        (_, n) => `persistent://public/default/orders\tbilling\t${round}:${n}:-1`,
      );
      await Promise.all(keys.map((key) => store.begin(key, { attempt: 1, alone: false })));
      await Promise.all(keys.map((key) => store.delete(key)));
    }

    expect((await stat(path)).size).toBeLessThan(2 ** 20);
    expect(await readdir(folder)).not.toContain('attempts.log.new');
    expect(await (await reopened(store)).find('waits')).toMatchObject({ attempts: 4 });
  });

  it('keeps appending to the old file if compaction cannot write a new one', async () => {
    const store = await openStore();
    await mkdir(`${path}.new`);
    for (let n = 0; n < 200; n++) {
      await Promise.all(Array.from({ length: 64 }, () => store.end('waits', { attempts: n })));
    }
    await rmdir(`${path}.new`);

    expect((await readFile(path, 'utf8')).split('\n').length).toBeGreaterThan(12_800);
    expect(await (await reopened(store)).find('waits')).toMatchObject({ attempts: 199 });
  });
});

describe('a disk failure in the file attempt store', () => {
  it('during a write fails the call, changes no record and leaves no partial line', async () => {
    const store = await openStore();
    await store.end('a', { attempts: 1 });
    const prototype = await handlePrototype();
    const write = Reflect.get(prototype, 'write') as Write;
    const spy = vi
      .spyOn(prototype, 'write')
      .mockImplementationOnce(function (this: FileHandle, ...[bytes, offset, , position]: unknown[]) {
        return write.call(this, bytes, offset, 7, position);
      } as never)
      .mockRejectedValueOnce(failure('ENOSPC'));

    await expect(
      Promise.all([store.begin('a', { attempt: 2, alone: false }), store.begin('b', { attempt: 1, alone: true })]),
    ).rejects.toMatchObject({ code: 'STORE_FULL', cause: { code: 'ENOSPC' } });
    expect(spy).toHaveBeenCalledTimes(2);
    expect(await store.find('a')).toMatchObject({ attempts: 1 });
    expect(await store.find('b')).toBeUndefined();
    await store.end('c', { attempts: 9 });
    expect(await readFile(path, 'utf8')).toBe('pulsework-attempts 1\nclosed 1 0 - "a"\nclosed 9 0 - "c"\n');
  });

  it('during a delete fails with STORE_FAILED and leaves the attempt count stored, and a second delete succeeds', async () => {
    const store = await openStore();
    await store.end('a', { attempts: 1 });
    vi.spyOn(await handlePrototype(), 'write').mockRejectedValueOnce(failure('EIO'));

    await expect(store.delete('a')).rejects.toMatchObject({ code: 'STORE_FAILED' });
    expect(await store.find('a')).toMatchObject({ attempts: 1 });
    await store.delete('a');
    expect(await (await reopened(store)).find('a')).toBeUndefined();
  });

  it.each([
    ['ENOSPC', 'STORE_FULL'],
    ['EDQUOT', 'STORE_FULL'],
    ['EFBIG', 'STORE_FULL'],
    ['EROFS', 'STORE_NOT_WRITABLE'],
    ['EACCES', 'STORE_NOT_WRITABLE'],
    ['EIO', 'STORE_FAILED'],
  ])('with %s is reported as %s', async (errno, code) => {
    const store = await openStore();
    vi.spyOn(await handlePrototype(), 'write').mockRejectedValueOnce(failure(errno));

    await expect(store.end('a', { attempts: 1 })).rejects.toMatchObject({
      code,
      message: expect.stringContaining(JSON.stringify(path)) as string,
    });
  });

  it('during open releases the lock and leaves the file unchanged', async () => {
    await writeFile(path, 'pulsework-attempts 1\nclosed 1 0 - "a"\n');
    vi.spyOn(await handlePrototype(), 'write').mockRejectedValueOnce(failure('ENOSPC'));

    await expect(newStore().open()).rejects.toMatchObject({ code: 'STORE_FULL' });
    expect(await readdir(folder)).toEqual(['any', 'attempts.log']);
    expect(await (await openStore()).find('a')).toMatchObject({ attempts: 1 });
  });

  it('is reported as STORE_NOT_WRITABLE when the folder is missing, and the folder is not created', async () => {
    path = join(folder, 'missing', 'attempts.log');

    await expect(newStore().open()).rejects.toMatchObject({ code: 'STORE_NOT_WRITABLE' });
    expect(await readdir(folder)).toEqual([]);
  });

  it('is reported as STORE_NOT_WRITABLE when the path is a folder', async () => {
    path = folder;

    await expect(newStore().open()).rejects.toMatchObject({ code: 'STORE_NOT_WRITABLE' });
  });

  it('is reported as STORE_NOT_WRITABLE when the folder is read-only', async ({ skip }) => {
    skip(process.platform !== 'linux', 'needs a folder that not even root may write to, such as /sys');
    path = '/sys/kernel/attempts.log';

    await expect(newStore().open()).rejects.toMatchObject({ code: 'STORE_NOT_WRITABLE' });
  });
});

describe('the lock on a fileAttemptStore() file', () => {
  /** The id of a process that lived a moment ago. */
  const deadProcess = (): number => spawnSync(process.execPath, ['-e', '']).pid;
  const locks = async (): Promise<string[]> => (await readdir(folder)).filter((name) => name.includes('.lock-'));

  it('is taken over from a dead process', async () => {
    await writeFile(`${path}.lock-${hostname()}-${deadProcess()}`, '');
    await openStore();

    expect(await locks()).toEqual([`attempts.log.lock-${hostname()}-${process.pid}`]);
  });

  it('is taken over from a dead process with the same pid, as after a container restart', async () => {
    await writeFile(`${path}.lock-${hostname()}-${process.pid}`, '');

    await expect(newStore().open()).resolves.toBeDefined();
  });

  it("makes open() fail with STORE_LOCKED and the owner's pid while the owning process is alive", async () => {
    await writeFile(`${path}.lock-${hostname()}-${process.ppid}`, '');

    await expect(newStore().open()).rejects.toMatchObject({
      code: 'STORE_LOCKED',
      message: expect.stringContaining(`process ${process.ppid} has the store open`) as string,
    });
    expect(await locks()).toEqual([`attempts.log.lock-${hostname()}-${process.ppid}`]);
  });

  it('makes open() fail with STORE_LOCKED if another host holds it, unless takeOverFromOtherHosts is set', async () => {
    await writeFile(`${path}.lock-pod-a-1`, '');

    await expect(newStore().open()).rejects.toMatchObject({
      code: 'STORE_LOCKED',
      message: expect.stringContaining('host pod-a holds the lock on the store') as string,
    });
    await expect(newStore({ takeOverFromOtherHosts: true }).open()).resolves.toBeDefined();
    expect(await locks()).toEqual([`attempts.log.lock-${hostname()}-${process.pid}`]);
  });

  it('is removed after the last close', async () => {
    const store = await openStore();
    await store.close();

    expect(await locks()).toEqual([]);
  });

  it('rejects a second store with STORE_LOCKED when it opens the same file through a path with ".." and "."', async () => {
    await openStore();

    await expect(
      newStore({ path: join(folder, '..', basename(folder), './attempts.log') }).open(),
    ).rejects.toMatchObject({ code: 'STORE_LOCKED' });
  });

  it.for(['an existing', 'a missing'])(
    'covers the target of a symlink to %s file, which gets the records',
    async (kind, context) => {
      skipWithoutUnixFeature(context, 'symlinks');
      await mkdir(join(folder, 'volume'));
      const target = join(folder, 'volume', 'attempts.log');
      if (kind === 'an existing') await writeFile(target, '');
      await symlink(join('volume', 'attempts.log'), path);
      const store = await openStore();
      await store.end('k', { attempts: 2, notBeforeMs: undefined });

      await expect(newStore({ path: target }).open()).rejects.toMatchObject({ code: 'STORE_LOCKED' });
      await store.close();
      expect(await (await openStore({ path: target })).find('k')).toMatchObject({ attempts: 2 });
    },
  );
});

describe('fileAttemptStore options', () => {
  it('that are invalid are all reported in one error', () => {
    expect(() =>
      fileAttemptStore({ path: ' ', maxRecords: 0, takeOverFromOtherHosts: 'yes', pth: 1 } as never),
    ).toThrow(
      expect.objectContaining({
        problems: [
          'fileAttemptStore: unknown option "pth", did you mean "path"?',
          'fileAttemptStore: "path" must be a non-empty string, got " "',
          'fileAttemptStore: "maxRecords" must be a positive integer, got 0',
          'fileAttemptStore: "takeOverFromOtherHosts" must be true or false, got "yes"',
        ],
      }) as Error,
    );
  });

  it('must include a path', () => {
    expect(() => fileAttemptStore({} as never)).toThrow('"path" is missing; it must be the path of a file');
    expect(() => fileAttemptStore('a.log' as never)).toThrow(
      'must be an object such as { path: "a.log" }, got "a.log"',
    );
  });
});
