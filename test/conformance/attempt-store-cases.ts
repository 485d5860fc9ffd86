// The conformance cases for every AttemptStore. After a simulated crash, the next process sees only the data that the
// store had already written.
import type { AttemptStore } from 'pulsework';
import { expect } from 'vitest';
import { attemptKey } from '../../src/core/formats/attempt-records.js';

/** What outlives processes, of which one lives at a time. */
export interface AttemptMachine {
  /** The store of the process that lives now, not yet open. */
  newStore(maxRecords?: number): AttemptStore;
  /** That process dies without another word. */
  processDies(): void | Promise<void>;
  end(): Promise<void>;
}

export interface AttemptCaseKit {
  readonly machine: AttemptMachine;
  readonly opened: (maxRecords?: number) => Promise<AttemptStore>;
  /** The store of the next process, open. */
  readonly afterCrash: () => Promise<AttemptStore>;
}

export interface AttemptStoreCase {
  readonly title: string;
  readonly run: (kit: AttemptCaseKit) => Promise<void>;
}

export const A = attemptKey('persistent://public/default/orders', 'billing', '1:2:-1');
export const B = attemptKey('persistent://public/default/orders', 'billing', '1:3:-1:0');
const NOTHING_KNOWN = undefined;

export async function runAttemptStoreCase(newMachine: () => AttemptMachine, { run }: AttemptStoreCase): Promise<void> {
  const machine = newMachine();
  const opened = async (maxRecords?: number): Promise<AttemptStore> => {
    const store = machine.newStore(maxRecords);
    await store.open();
    return store;
  };
  const afterCrash = async (): Promise<AttemptStore> => {
    await machine.processDies();
    return opened();
  };
  try {
    await run({ machine, opened, afterCrash });
  } finally {
    await machine.end();
  }
}

async function known(store: AttemptStore): Promise<readonly string[]> {
  const keys = ['runs', 'one', 'two', 'three', 'four'];
  const found = await Promise.all(keys.map(async (key) => (await store.find(key)) !== undefined));
  return keys.filter((_key, at) => found[at]);
}

export const attemptStoreCases: readonly AttemptStoreCase[] = [
  {
    title: 'has no record of a message that never ran',
    run: async ({ opened }) => {
      const store = await opened();

      expect(await store.find(A)).toBe(NOTHING_KNOWN);
    },
  },
  {
    title: 'keeps the attempt count and the earliest retry time across a crash',
    run: async ({ opened, afterCrash }) => {
      const store = await opened();
      await store.begin(A, { attempt: 3, alone: false });
      await store.end(A, { attempts: 3, notBeforeMs: 1_700_000_000_000 });

      const known = { attempts: 3, notBeforeMs: 1_700_000_000_000, suspect: false, deaths: 0 };
      expect(await store.find(A)).toEqual(known);
      expect(await (await afterCrash()).find(A)).toEqual(known);
    },
  },
  {
    title: 'keeps the earlier attempt count after a run that does not count as an attempt',
    run: async ({ opened, afterCrash }) => {
      const store = await opened();
      await store.begin(A, { attempt: 3, alone: false });
      await store.end(A, { attempts: 2 });

      expect(await (await afterCrash()).find(A)).toEqual({
        attempts: 2,
        notBeforeMs: undefined,
        suspect: false,
        deaths: 0,
      });
    },
  },
  {
    title: 'never lowers the attempt count when a run ends',
    run: async ({ opened }) => {
      const store = await opened();
      await store.begin(A, { attempt: 5, alone: false });
      await store.end(A, { attempts: 1 });

      expect((await store.find(A))?.attempts).toBe(4);
    },
  },
  {
    title: 'clears the earliest retry time when a run begins',
    run: async ({ opened }) => {
      const store = await opened();
      await store.end(A, { attempts: 1, notBeforeMs: 1_700_000_000_000 });
      await store.begin(A, { attempt: 2, alone: false });

      expect((await store.find(A))?.notBeforeMs).toBeUndefined();
    },
  },
  {
    title: 'forgets a deleted key, even after a crash',
    run: async ({ opened, afterCrash }) => {
      const store = await opened();
      await store.begin(A, { attempt: 1, alone: false });
      await store.delete(A);

      expect(await store.find(A)).toBe(NOTHING_KNOWN);
      expect(await (await afterCrash()).find(A)).toBe(NOTHING_KNOWN);
    },
  },
  {
    title: 'ignores the deletion of an unknown key',
    run: async ({ opened }) => {
      const store = await opened();

      await expect(store.delete(A)).resolves.toBeUndefined();
    },
  },
  {
    title: 'does not mark a message running in this process as a crash suspect',
    run: async ({ opened }) => {
      const store = await opened();
      await store.begin(A, { attempt: 1, alone: false });

      expect((await store.find(A))?.suspect).toBe(false);
    },
  },
  {
    title: 'marks concurrent messages as suspects after a crash, without counting the attempt',
    run: async ({ opened, afterCrash }) => {
      const store = await opened();
      await store.begin(A, { attempt: 3, alone: false });
      await store.begin(B, { attempt: 1, alone: false });
      const next = await afterCrash();

      expect(await next.find(A)).toEqual({ attempts: 2, notBeforeMs: undefined, suspect: true, deaths: 0 });
      expect(await next.find(B)).toEqual({ attempts: 0, notBeforeMs: undefined, suspect: true, deaths: 0 });
    },
  },
  {
    title: 'counts an attempt for each crash while a message runs alone',
    run: async ({ opened, afterCrash }) => {
      const store = await opened();
      await store.begin(A, { attempt: 3, alone: true });
      const second = await afterCrash();
      expect(await second.find(A)).toEqual({ attempts: 3, notBeforeMs: undefined, suspect: true, deaths: 1 });

      await second.begin(A, { attempt: 4, alone: true });
      expect(await (await afterCrash()).find(A)).toMatchObject({ attempts: 4, suspect: true, deaths: 2 });
    },
  },
  {
    title: 'keeps a message a crash suspect through later crashes while it is not running',
    run: async ({ machine, opened, afterCrash }) => {
      const store = await opened();
      await store.begin(A, { attempt: 1, alone: true });
      await machine.processDies();
      await opened();

      expect(await (await afterCrash()).find(A)).toMatchObject({ attempts: 1, suspect: true, deaths: 1 });
    },
  },
  {
    title: 'clears a crash suspect whose run ends normally, and keeps its attempt count',
    run: async ({ opened, afterCrash }) => {
      const store = await opened();
      await store.begin(A, { attempt: 1, alone: true });
      const next = await afterCrash();
      await next.begin(A, { attempt: 2, alone: true });
      await next.end(A, { attempts: 2 });

      expect(await next.find(A)).toEqual({ attempts: 2, notBeforeMs: undefined, suspect: false, deaths: 0 });
    },
  },
  {
    title: 'reports the numbers of records and crash suspects when it opens',
    run: async ({ machine, opened }) => {
      const store = await opened();
      await store.begin(A, { attempt: 1, alone: false });
      await store.end(B, { attempts: 1 });
      await machine.processDies();

      expect(await machine.newStore().open()).toEqual({ records: 2, suspects: 1 });
    },
  },
  {
    title: 'leaves no crash suspects after a clean close',
    run: async ({ opened }) => {
      const store = await opened();
      await store.begin(A, { attempt: 2, alone: false });
      await store.begin(B, { attempt: 1, alone: true });
      await store.close();
      const next = await opened();

      expect(await next.find(A)).toEqual({ attempts: 1, notBeforeMs: undefined, suspect: false, deaths: 0 });
      expect(await next.find(B)).toMatchObject({ attempts: 0, suspect: false });
    },
  },
  {
    title: 'applies the calls for one key in order, even when they are not awaited',
    run: async ({ opened, afterCrash }) => {
      const store = await opened();
      const steps = [
        store.begin(A, { attempt: 1, alone: false }),
        store.end(A, { attempts: 1 }),
        store.begin(A, { attempt: 2, alone: false }),
        store.delete(A),
        store.begin(A, { attempt: 7, alone: false }),
        store.end(A, { attempts: 7 }),
      ];
      await Promise.all(steps);

      expect(await (await afterCrash()).find(A)).toMatchObject({ attempts: 7, suspect: false });
    },
  },
  {
    title: 'distinguishes keys that differ only in special characters',
    run: async ({ opened, afterCrash }) => {
      const store = await opened();
      const keys = ['a b', 'a\nb', 'a"b', 'a\\nb', 'Ω', '\ud800', '', 'deleted "a b"', '__proto__'];
      await Promise.all(keys.map((key, at) => store.end(key, { attempts: at + 1 })));
      const next = await afterCrash();

      const found = await Promise.all(keys.map(async (key) => (await next.find(key))?.attempts));
      expect(found).toEqual(keys.map((_key, at) => at + 1));
    },
  },
  {
    title: 'rejects calls before open and after close',
    run: async ({ machine }) => {
      const store = machine.newStore();
      await expect(store.begin(A, { attempt: 1, alone: false })).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
      await store.open();
      await store.close();

      await expect(store.begin(A, { attempt: 1, alone: false })).rejects.toMatchObject({ code: 'ALREADY_CLOSED' });
      await expect(store.end(A, { attempts: 1 })).rejects.toMatchObject({ code: 'ALREADY_CLOSED' });
      await expect(store.delete(A)).rejects.toMatchObject({ code: 'ALREADY_CLOSED' });
      await expect(async () => store.find(A)).rejects.toMatchObject({ code: 'ALREADY_CLOSED' });
    },
  },
  {
    title: 'evicts the least recently used records at its limit, but never a running message',
    run: async ({ opened, afterCrash }) => {
      const store = await opened(3);
      await store.begin('runs', { attempt: 1, alone: false });
      for (const key of ['one', 'two', 'three', 'four']) await store.end(key, { attempts: 1 });
      await store.end('three', { attempts: 2 });

      expect(await known(store)).toEqual(['runs', 'three', 'four']);
      expect(store.forgotten).toBe(2);
      const next = await afterCrash();
      expect(await known(next)).toEqual(['runs', 'three', 'four']);
      expect(await next.find('three')).toMatchObject({ attempts: 2 });
    },
  },
  {
    title: 'counts every record that concurrent calls evict',
    run: async ({ opened }) => {
      const store = await opened(2);

      await Promise.all(['a', 'b', 'c', 'd', 'e'].map((key) => store.end(key, { attempts: 1 })));

      expect(await store.find('c')).toBeUndefined();
      expect(store.forgotten).toBe(3);
    },
  },
];

/** Of stores that one process has for itself. */
export const exclusiveAttemptStoreCases: readonly AttemptStoreCase[] = [
  {
    title: 'is locked while another process has it open',
    run: async ({ machine, opened }) => {
      const store = await opened();
      await expect(machine.newStore().open()).rejects.toMatchObject({ code: 'STORE_LOCKED' });

      await store.close();
      await expect(machine.newStore().open()).resolves.toBeDefined();
    },
  },
  {
    title: 'stays locked until every runtime that opened it has closed it',
    run: async ({ machine, opened }) => {
      const store = await opened();
      await store.begin(A, { attempt: 1, alone: false });
      expect(await store.open()).toMatchObject({ suspects: 0 });
      await store.close();
      expect((await store.find(A))?.suspect).toBe(false);
      await expect(machine.newStore().open()).rejects.toMatchObject({ code: 'STORE_LOCKED' });

      await store.close();
      await store.close();
      await expect(machine.newStore().open()).resolves.toBeDefined();
    },
  },
];
