// Conformance cases for the optional members of WorkflowStore. A store without the member passes its case.
import { newState } from '../../../ports/workflow-state.js';
import type { WorkflowEvent } from '../../../ports/workflow-store.js';
import {
  SIGNAL_RETENTION,
  KEY,
  LEASE_REQUEST,
  NEW_WORKFLOW,
  startAndAcquire,
  entry,
  signal,
  writeOf,
  type StoreCase,
} from './workflow-store-case.js';
import { expectEqual, expectThat, rejectsWith } from './workflow-store-expectations.js';

const FAILING_WRITE = {
  change: { status: 'failed', error: { name: 'Error', message: 'down' } },
  entries: [entry(0)],
} as const;

export const OPTIONAL_CASES: readonly StoreCase[] = [
  {
    description: 'restore replaces an ended workflow once, and rejects writes from its earlier run',
    run: async (store) => {
      if (store.restore === undefined) return;
      const held = await startAndAcquire(store);
      const record = { ...newState(KEY, { ...NEW_WORKFLOW, seed: 'next' }, 0), run: 2, retries: 1 };
      const next = { record, journal: [entry(5)], replacesSeed: NEW_WORKFLOW.seed };
      expectEqual(await store.restore(next), false);
      await store.write(KEY, writeOf(held, FAILING_WRITE));
      expectEqual(await store.restore({ record, journal: [] }), false);
      expectEqual((await Promise.all([store.restore(next), store.restore(next)])).filter(Boolean), [true]);
      expectEqual(await store.read(KEY), { record: { ...record, wakeMs: 0 }, journal: [entry(5)], inbox: [] });
      await rejectsWith('WORKFLOW_LEASE_LOST', store.write(KEY, writeOf(held, FAILING_WRITE)));
      expectThat(((await store.acquire(KEY, LEASE_REQUEST))?.epoch ?? 0) > held.epoch, 'the epoch keeps growing');
    },
  },
  {
    description: 'restore fills the inbox and remembers the ids of its events',
    run: async (store) => {
      if (store.restore === undefined) return;
      const go = (eventId: string): WorkflowEvent => ({ kind: 'signal', name: 'go', eventId, payload: eventId });
      const append = (eventId: string): Promise<string> => store.append(KEY, go(eventId), { nowMs: 0, keepMs: 0 });
      const held = await startAndAcquire(store);
      await append('a');
      await store.write(KEY, writeOf(held, FAILING_WRITE));
      const record = { ...newState(KEY, { ...NEW_WORKFLOW, seed: 'next' }, 0), run: 2, retries: 1 };
      await store.restore({ record, journal: [], inbox: [go('b'), go('a')], replacesSeed: NEW_WORKFLOW.seed });
      expectEqual([await append('a'), await append('c')], ['known', 'added']);
      const payloads = (await store.inbox(KEY, 0)).map(({ payload }) => payload);
      expectEqual(payloads, ['b', 'a', 'c']);
    },
  },
  {
    description: 'restore can keep the event ids of the workflow that it replaces',
    run: async (store) => {
      if (store.restore === undefined || store.capabilities?.keepsEventIds !== true) return;
      const held = await startAndAcquire(store);
      for (const id of ['a', 'b']) await store.append(KEY, signal(id), SIGNAL_RETENTION);
      await store.write(KEY, writeOf(held, { ...FAILING_WRITE, keepsInbox: true }));
      const record = { ...newState(KEY, { ...NEW_WORKFLOW, seed: 'next' }, 0), run: 2 };
      await store.restore({
        record,
        journal: [],
        inbox: [signal('b')],
        replacesSeed: NEW_WORKFLOW.seed,
        keepsEventIds: true,
      });
      expectEqual(
        [
          await store.append(KEY, signal('a'), SIGNAL_RETENTION),
          await store.append(KEY, signal('c'), SIGNAL_RETENTION),
        ],
        ['known', 'added'],
      );
      expectEqual(
        (await store.inbox(KEY, 0)).map(({ eventId }) => eventId),
        [signal('b').eventId, signal('c').eventId],
      );
    },
  },
  {
    description: 'delete removes only an ended workflow, and frees its key',
    run: async (store) => {
      if (store.delete === undefined) return;
      const held = await startAndAcquire(store);
      expectEqual(await store.delete(KEY), false);
      await store.write(KEY, writeOf(held, FAILING_WRITE));
      expectEqual([await store.delete(KEY), await store.delete(KEY)], [true, false]);
      expectEqual((await startAndAcquire(store)).journal, []);
    },
  },
  {
    description: 'a new event rejects a conditional last write, which then changes nothing',
    run: async (store) => {
      if (store.capabilities?.guardsLastWrite !== true) return;
      const held = await startAndAcquire(store);
      await store.append(KEY, signal('a'), SIGNAL_RETENTION);
      const last = (seen: number) => writeOf(held, { ...FAILING_WRITE, release: { seen }, unlessNewEvent: true });
      const before = await store.read(KEY);
      expectEqual(await store.write(KEY, last(0)), { writeVersion: held.writeVersion, released: false });
      expectEqual(await store.read(KEY), before);
      expectEqual((await store.write(KEY, last(before?.inbox[0]?.seq ?? 0))).released, true);
    },
  },
  {
    description: 'a last write that keeps the inbox reports late events and remembers event ids',
    run: async (store) => {
      if (store.capabilities?.guardsLastWrite !== true) return;
      const append = (eventId: string): Promise<string> => store.append(KEY, signal(eventId), SIGNAL_RETENTION);
      const held = await startAndAcquire(store);
      await append('read');
      const seen = (await store.inbox(KEY, 0))[0]?.seq ?? 0;
      await append('late');
      const last = writeOf(held, { ...FAILING_WRITE, consumed: [seen], release: { seen }, keepsInbox: true });
      expectThat(((await store.write(KEY, last)).inboxSeq ?? 0) > seen, 'the answer reports the late event');
      expectEqual([await append('read'), await append('late'), await append('new')], ['known', 'known', 'ended']);
      const inbox = await store.inbox(KEY, 0);
      expectEqual([inbox.map(({ eventId }) => eventId), (await store.read(KEY))?.inbox], [['late'], inbox]);
      if (store.restore === undefined) return;
      const record = { ...newState(KEY, { ...NEW_WORKFLOW, seed: 'next' }, 0), run: 2, retries: 1 };
      await store.restore({ record, journal: [], inbox: [signal('late')], replacesSeed: NEW_WORKFLOW.seed });
      expectEqual((await store.inbox(KEY, 0)).length, 1);
    },
  },
  {
    description: 'a write replaces the search attributes',
    run: async (store) => {
      if (store.capabilities?.updatesAttributes !== true) return;
      const attributes = { stage: 'paid' };
      await store.write(KEY, writeOf(await startAndAcquire(store), { attributes }));
      expectEqual(
        (await store.list({ attributes, limit: 9 })).map((record) => record.attributes),
        [attributes],
      );
      expectEqual(await store.list({ attributes: NEW_WORKFLOW.attributes, limit: 9 }), []);
    },
  },
  {
    description: 'a newest-first listing pages through workflows with equal creation times',
    run: async (store) => {
      if (store.capabilities?.listsNewestFirst !== true) return;
      for (const [id, nowMs] of Object.entries({ a: 2, b: 1, c: 1 }))
        await store.start({ ...KEY, id }, NEW_WORKFLOW, nowMs);
      const first = await store.list({ order: 'newest', limit: 2 });
      const second = await store.list({ order: 'newest', limit: 2, after: first.at(-1) });
      expectEqual(
        [...first, ...second].map(({ id }) => id),
        ['a', 'c', 'b'],
      );
    },
  },
];
