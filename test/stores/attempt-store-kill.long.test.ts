// The file and SQLite attempt stores keep their confirmed writes when a real process gets SIGKILL.
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { StoreProcesses } from '../support/process/store-processes.js';
import { attemptStoreAt, type StorePlace } from '../support/fixtures/store-places.js';

let processes: StoreProcesses;
beforeEach(() => void (processes = new StoreProcesses()));
afterEach(() => processes.end());

describe.each(['file', 'sqlite'] as const)('the %s store of delivery attempt counts', (kind) => {
  const place = (): StorePlace => ({ kind, path: join(processes.folder, 'attempts') });

  // Different lengths, so that the death comes at different places, also after the file was written anew.
  it.each([20, kind === 'file' ? 30_000 : 3_000])(
    'marks messages that were being handled as possible causes of the crash after a SIGKILL at step %i',
    async (steps) => {
      await processes.kill(await processes.churning(place(), steps));

      const running = processes.loggedRunningKeys();
      const store = attemptStoreAt(place());
      await store.open();
      const found = await Promise.all([...running].map(async (key) => ({ key, known: await store.find(key) })));
      await store.close();

      expect(running.size).toBeGreaterThanOrEqual(8);
      const held = { attempts: 2, notBeforeMs: undefined, suspect: true, deaths: 0 };
      expect(found.filter(({ key }) => key.startsWith('held'))).toEqual(
        Array.from({ length: 8 }, (_, lane) => ({ key: `held-${lane}`, known: held })),
      );
      expect(found.filter(({ known }) => known?.suspect !== true)).toEqual([]);
    },
  );

  it('is locked by a live process, and taken over after that process is killed', async () => {
    const holder = await processes.churning(place(), 20);
    await expect(attemptStoreAt(place()).open()).rejects.toMatchObject({
      code: 'STORE_LOCKED',
      message: expect.stringContaining(`process ${holder.pid} has the store open`) as string,
    });
    await processes.kill(holder);

    const store = attemptStoreAt(place());
    expect((await store.open()).suspects).toBeGreaterThanOrEqual(8);
    await store.close();
  });
});
