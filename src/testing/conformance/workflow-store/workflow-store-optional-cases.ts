// Conformance cases for the optional members of WorkflowStore. A store without the member passes its case.
import { newState } from '../../../ports/workflow-state.js';
import type { WorkflowEvent } from '../../../ports/workflow-store.js';
import { KEEP, KEY, LEASE, NEW, begun, entry, signal, writeOf, type StoreCase } from './workflow-store-case.js';
import { equal, expectThat, rejectsWith } from './workflow-store-expectations.js';

const FAILED = {
  change: { status: 'failed', error: { name: 'Error', message: 'down' } },
  entries: [entry(0)],
} as const;

export const OPTIONAL_CASES: readonly StoreCase[] = [
  {
    description: 'restore replaces an ended workflow once, and rejects writes from its earlier run',
    run: async (store) => {
      if (store.restore === undefined) return;
      const held = await begun(store);
      const record = { ...newState(KEY, { ...NEW, seed: 'next' }, 0), run: 2, retries: 1 };
      const next = { record, journal: [entry(5)], replacesSeed: NEW.seed };
      equal(await store.restore(next), false);
      await store.write(KEY, writeOf(held, FAILED));
      equal(await store.restore({ record, journal: [] }), false);
      equal((await Promise.all([store.restore(next), store.restore(next)])).filter(Boolean), [true]);
      equal(await store.read(KEY), { record: { ...record, wakeMs: 0 }, journal: [entry(5)], inbox: [] });
      await rejectsWith('WORKFLOW_LEASE_LOST', store.write(KEY, writeOf(held, FAILED)));
      expectThat(((await store.acquire(KEY, LEASE))?.epoch ?? 0) > held.epoch, 'the epoch keeps growing');
    },
  },
  {
    description: 'restore fills the inbox and remembers the ids of its events',
    run: async (store) => {
      if (store.restore === undefined) return;
      const go = (eventId: string): WorkflowEvent => ({ kind: 'signal', name: 'go', eventId, payload: eventId });
      const append = (eventId: string): Promise<string> => store.append(KEY, go(eventId), { nowMs: 0, keepMs: 0 });
      const held = await begun(store);
      await append('a');
      await store.write(KEY, writeOf(held, FAILED));
      const record = { ...newState(KEY, { ...NEW, seed: 'next' }, 0), run: 2, retries: 1 };
      await store.restore({ record, journal: [], inbox: [go('b'), go('a')], replacesSeed: NEW.seed });
      equal([await append('a'), await append('c')], ['known', 'added']);
      const payloads = (await store.inbox(KEY, 0)).map(({ payload }) => payload);
      equal(payloads, ['b', 'a', 'c']);
    },
  },
  {
    description: 'restore can keep the event ids of the workflow that it replaces',
    run: async (store) => {
      if (store.restore === undefined || store.capabilities?.keepsEventIds !== true) return;
      const held = await begun(store);
      for (const id of ['a', 'b']) await store.append(KEY, signal(id), KEEP);
      await store.write(KEY, writeOf(held, { ...FAILED, keepsInbox: true }));
      const record = { ...newState(KEY, { ...NEW, seed: 'next' }, 0), run: 2 };
      await store.restore({ record, journal: [], inbox: [signal('b')], replacesSeed: NEW.seed, keepsEventIds: true });
      equal(
        [await store.append(KEY, signal('a'), KEEP), await store.append(KEY, signal('c'), KEEP)],
        ['known', 'added'],
      );
      equal(
        (await store.inbox(KEY, 0)).map(({ eventId }) => eventId),
        [signal('b').eventId, signal('c').eventId],
      );
    },
  },
  {
    description: 'delete removes only an ended workflow, and frees its key',
    run: async (store) => {
      if (store.delete === undefined) return;
      const held = await begun(store);
      equal(await store.delete(KEY), false);
      await store.write(KEY, writeOf(held, FAILED));
      equal([await store.delete(KEY), await store.delete(KEY)], [true, false]);
      equal((await begun(store)).journal, []);
    },
  },
  {
    description: 'a new event rejects a conditional last write, which then changes nothing',
    run: async (store) => {
      if (store.capabilities?.guardsLastWrite !== true) return;
      const held = await begun(store);
      await store.append(KEY, signal('a'), KEEP);
      const last = (seen: number) => writeOf(held, { ...FAILED, release: { seen }, unlessNewEvent: true });
      const before = await store.read(KEY);
      equal(await store.write(KEY, last(0)), { writeVersion: held.writeVersion, released: false });
      equal(await store.read(KEY), before);
      equal((await store.write(KEY, last(before?.inbox[0]?.seq ?? 0))).released, true);
    },
  },
  {
    description: 'a last write that keeps the inbox reports late events and remembers event ids',
    run: async (store) => {
      if (store.capabilities?.guardsLastWrite !== true) return;
      const append = (eventId: string): Promise<string> => store.append(KEY, signal(eventId), KEEP);
      const held = await begun(store);
      await append('read');
      const seen = (await store.inbox(KEY, 0))[0]?.seq ?? 0;
      await append('late');
      const last = writeOf(held, { ...FAILED, consumed: [seen], release: { seen }, keepsInbox: true });
      expectThat(((await store.write(KEY, last)).inboxSeq ?? 0) > seen, 'the answer reports the late event');
      equal([await append('read'), await append('late'), await append('new')], ['known', 'known', 'ended']);
      const inbox = await store.inbox(KEY, 0);
      equal([inbox.map(({ eventId }) => eventId), (await store.read(KEY))?.inbox], [['late'], inbox]);
      if (store.restore === undefined) return;
      const record = { ...newState(KEY, { ...NEW, seed: 'next' }, 0), run: 2, retries: 1 };
      await store.restore({ record, journal: [], inbox: [signal('late')], replacesSeed: NEW.seed });
      equal((await store.inbox(KEY, 0)).length, 1);
    },
  },
  {
    description: 'a write replaces the search attributes',
    run: async (store) => {
      if (store.capabilities?.updatesAttributes !== true) return;
      const attributes = { stage: 'paid' };
      await store.write(KEY, writeOf(await begun(store), { attributes }));
      equal(
        (await store.list({ attributes, limit: 9 })).map((record) => record.attributes),
        [attributes],
      );
      equal(await store.list({ attributes: NEW.attributes, limit: 9 }), []);
    },
  },
  {
    description: 'a newest-first listing pages through workflows with equal creation times',
    run: async (store) => {
      if (store.capabilities?.listsNewestFirst !== true) return;
      for (const [id, nowMs] of Object.entries({ a: 2, b: 1, c: 1 })) await store.start({ ...KEY, id }, NEW, nowMs);
      const first = await store.list({ order: 'newest', limit: 2 });
      const second = await store.list({ order: 'newest', limit: 2, after: first.at(-1) });
      equal(
        [...first, ...second].map(({ id }) => id),
        ['a', 'c', 'b'],
      );
    },
  },
];
