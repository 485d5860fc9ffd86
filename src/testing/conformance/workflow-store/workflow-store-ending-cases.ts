// Conformance cases for the last write of a run, and for restoring and deleting ended workflows.
import { ENGINE_SIGNAL_NAMES } from '../../../core/formats/engine-signals.js';
import { createInitialState } from '../../../ports/workflow/workflow-state.js';
import type { AcquiredWorkflow, WorkflowEvent } from '../../../ports/workflow/workflow-store.js';
import { pluck } from '../transport/expectations.js';
import {
  SIGNAL_RETENTION,
  WORKFLOW_KEY,
  LEASE_REQUEST,
  NEW_WORKFLOW,
  startAndAcquireLease,
  createStepJournalEntry,
  createSignalEvent,
  createWorkflowWrite,
  type StoreCase,
} from './workflow-store-case.js';
import { expectEqual, expectThat, expectRejectedWithCode } from './workflow-store-expectations.js';

const MARK_WORKFLOW_FAILED_WRITE = {
  change: { status: 'failed', error: { name: 'Error', message: 'down' } },
  entries: [createStepJournalEntry(0)],
} as const;

export const ENDING_CASES: readonly StoreCase[] = [
  {
    description: 'restore replaces an ended workflow once, and rejects writes from its earlier run',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      const record = { ...createInitialState(WORKFLOW_KEY, { ...NEW_WORKFLOW, seed: 'next' }, 0), run: 2, retries: 1 };
      const next = { record, journal: [createStepJournalEntry(5)], replacesSeed: NEW_WORKFLOW.seed };
      expectEqual(await store.restore(next), false);
      await store.write(WORKFLOW_KEY, createWorkflowWrite(held, MARK_WORKFLOW_FAILED_WRITE));
      expectEqual(await store.restore({ record, journal: [] }), false);
      expectEqual((await Promise.all([store.restore(next), store.restore(next)])).filter(Boolean), [true]);
      expectEqual(await store.read(WORKFLOW_KEY), {
        record: { ...record, wakeMs: 0 },
        journal: [createStepJournalEntry(5)],
        inbox: [],
      });
      await expectRejectedWithCode(
        'WORKFLOW_LEASE_LOST',
        store.write(WORKFLOW_KEY, createWorkflowWrite(held, MARK_WORKFLOW_FAILED_WRITE)),
      );
      expectThat(
        ((await store.acquire(WORKFLOW_KEY, LEASE_REQUEST))?.epoch ?? 0) > held.epoch,
        'the epoch keeps growing',
      );
    },
  },
  {
    description: 'restore fills the inbox and remembers the ids of its events',
    run: async (store) => {
      const go = (eventId: string): WorkflowEvent => ({ kind: 'signal', name: 'go', eventId, payload: eventId });
      const append = (eventId: string): Promise<string> =>
        store.append(WORKFLOW_KEY, go(eventId), { nowMs: 0, keepMs: 0 });
      const held = await startAndAcquireLease(store);
      await append('a');
      await store.write(WORKFLOW_KEY, createWorkflowWrite(held, MARK_WORKFLOW_FAILED_WRITE));
      const record = { ...createInitialState(WORKFLOW_KEY, { ...NEW_WORKFLOW, seed: 'next' }, 0), run: 2, retries: 1 };
      await store.restore({ record, journal: [], inbox: [go('b'), go('a')], replacesSeed: NEW_WORKFLOW.seed });
      expectEqual([await append('a'), await append('c')], ['known', 'added']);
      const payloads = (await store.inbox(WORKFLOW_KEY, 0)).map(({ payload }) => payload);
      expectEqual(payloads, ['b', 'a', 'c']);
    },
  },
  {
    description: 'restore can keep the event ids of the workflow that it replaces',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      for (const id of ['a', 'b']) await store.append(WORKFLOW_KEY, createSignalEvent(id), SIGNAL_RETENTION);
      await store.write(WORKFLOW_KEY, createWorkflowWrite(held, { ...MARK_WORKFLOW_FAILED_WRITE, keepsInbox: true }));
      const record = { ...createInitialState(WORKFLOW_KEY, { ...NEW_WORKFLOW, seed: 'next' }, 0), run: 2 };
      await store.restore({
        record,
        journal: [],
        inbox: [createSignalEvent('b')],
        replacesSeed: NEW_WORKFLOW.seed,
        keepsEventIds: true,
      });
      expectEqual(
        [
          await store.append(WORKFLOW_KEY, createSignalEvent('a'), SIGNAL_RETENTION),
          await store.append(WORKFLOW_KEY, createSignalEvent('c'), SIGNAL_RETENTION),
        ],
        ['known', 'added'],
      );
      expectEqual(
        (await store.inbox(WORKFLOW_KEY, 0)).map(({ eventId }) => eventId),
        [createSignalEvent('b').eventId, createSignalEvent('c').eventId],
      );
    },
  },
  {
    description: 'restore can forget some of the event ids that it keeps',
    run: async (store) => {
      const append = (id: string): Promise<string> =>
        store.append(WORKFLOW_KEY, createSignalEvent(id), SIGNAL_RETENTION);
      const held = await startAndAcquireLease(store);
      for (const id of ['a', 'b']) await append(id);
      await store.write(WORKFLOW_KEY, createWorkflowWrite(held, { ...MARK_WORKFLOW_FAILED_WRITE, keepsInbox: true }));
      const record = { ...createInitialState(WORKFLOW_KEY, { ...NEW_WORKFLOW, seed: 'next' }, 0), run: 2 };
      const forgetsEventIds = [createSignalEvent('b').eventId];
      await store.restore({
        record,
        journal: [],
        replacesSeed: NEW_WORKFLOW.seed,
        keepsEventIds: true,
        forgetsEventIds,
      });
      const { epoch = 0, writeVersion = 0 } = (await store.acquire(WORKFLOW_KEY, LEASE_REQUEST)) ?? {};
      const idle = createWorkflowWrite({ ...held, epoch, writeVersion }, { release: { seen: 0 } });
      expectEqual((await store.write(WORKFLOW_KEY, idle)).released, true);
      expectEqual([await append('a'), await append('b')], ['known', 'added']);
    },
  },
  {
    description: 'a restored workflow keeps its start time and its timeout, also after continuing as new',
    run: async (store) => {
      const options = { startAtMs: 500, timeoutMs: 9_000 };
      const record = { ...createInitialState(WORKFLOW_KEY, NEW_WORKFLOW, 0), ...options, runStartedMs: 500 };
      expectEqual(await store.restore({ record, journal: [], isStart: true }), true);
      expectEqual(await store.get(WORKFLOW_KEY), { ...record, wakeMs: 500 });
      const held = (await store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, nowMs: 500 })) as AcquiredWorkflow;
      const change = { status: 'continued', seed: 'next', version: 1 } as const;
      await store.write(WORKFLOW_KEY, createWorkflowWrite(held, { nowMs: 600, change }));
      const { startAtMs, timeoutMs } = (await store.get(WORKFLOW_KEY)) ?? {};
      expectEqual({ startAtMs, timeoutMs }, options);
    },
  },
  {
    description: 'restore delivers buffered signals, and a buffered cancellation only if it is a start',
    run: async (store) => {
      const cancellation = { ...createSignalEvent('cancel'), name: ENGINE_SIGNAL_NAMES.earlyCancel };
      const restoreAndListEvents = async (id: string, isStart: boolean): Promise<unknown> => {
        const key = { ...WORKFLOW_KEY, id };
        for (const event of [createSignalEvent('early'), cancellation]) {
          await store.append(key, event, SIGNAL_RETENTION);
        }
        await store.restore({ record: createInitialState(key, NEW_WORKFLOW, 0), journal: [], isStart });
        return pluck(await store.inbox(key, 0), 'eventId');
      };
      expectEqual(await restoreAndListEvents('start', true), ['early', 'cancel']);
      expectEqual(await restoreAndListEvents('fork', false), ['early']);
    },
  },
  {
    description: 'delete removes only an ended workflow, and frees its key',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      expectEqual(await store.delete(WORKFLOW_KEY), false);
      await store.write(WORKFLOW_KEY, createWorkflowWrite(held, MARK_WORKFLOW_FAILED_WRITE));
      expectEqual([await store.delete(WORKFLOW_KEY), await store.delete(WORKFLOW_KEY)], [true, false]);
      expectEqual((await startAndAcquireLease(store)).journal, []);
    },
  },
  {
    description: 'a new event rejects a conditional last write, which then changes nothing',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      await store.append(WORKFLOW_KEY, createSignalEvent('a'), SIGNAL_RETENTION);
      const last = (seen: number) =>
        createWorkflowWrite(held, { ...MARK_WORKFLOW_FAILED_WRITE, release: { seen }, unlessNewEvent: true });
      const before = await store.read(WORKFLOW_KEY);
      const { writeVersion, released } = await store.write(WORKFLOW_KEY, last(0));
      expectEqual({ writeVersion, released }, { writeVersion: held.writeVersion, released: false });
      expectEqual(await store.read(WORKFLOW_KEY), before);
      expectEqual((await store.write(WORKFLOW_KEY, last(before?.inbox[0]?.seq ?? 0))).released, true);
    },
  },
  {
    description: 'a last write that keeps the inbox reports late events and remembers event ids',
    run: async (store) => {
      const append = (eventId: string): Promise<string> =>
        store.append(WORKFLOW_KEY, createSignalEvent(eventId), SIGNAL_RETENTION);
      const held = await startAndAcquireLease(store);
      await append('read');
      const seen = (await store.inbox(WORKFLOW_KEY, 0))[0]?.seq ?? 0;
      await append('late');
      const last = createWorkflowWrite(held, {
        ...MARK_WORKFLOW_FAILED_WRITE,
        consumed: [seen],
        release: { seen },
        keepsInbox: true,
      });
      expectThat(((await store.write(WORKFLOW_KEY, last)).inboxSeq ?? 0) > seen, 'the answer reports the late event');
      expectEqual([await append('read'), await append('late'), await append('new')], ['known', 'known', 'ended']);
      const inbox = await store.inbox(WORKFLOW_KEY, 0);
      expectEqual([inbox.map(({ eventId }) => eventId), (await store.read(WORKFLOW_KEY))?.inbox], [['late'], inbox]);
      const record = { ...createInitialState(WORKFLOW_KEY, { ...NEW_WORKFLOW, seed: 'next' }, 0), run: 2, retries: 1 };
      await store.restore({ record, journal: [], inbox: [createSignalEvent('late')], replacesSeed: NEW_WORKFLOW.seed });
      expectEqual((await store.inbox(WORKFLOW_KEY, 0)).length, 1);
    },
  },
];
