// Conformance cases for WorkflowStore. Run each on an open, empty store. Times are passed in, so no case sleeps.
import type { JournalEntry } from '../../../core/formats/workflow-journal.js';
import { MAX_CONSUMED_EVENT_IDS } from '../../../ports/workflow/workflow-state.js';
import type { AcquiredWorkflow } from '../../../ports/workflow/workflow-store.js';
import { withStableTitle, type CaseTitleFields } from '../case-titles.js';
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
  type WorkflowStoreCase,
} from './workflow-store-case.js';
import { pluck } from '../transport/expectations.js';
import { expectEqual, expectThat, expectRejectedWithCode } from './workflow-store-expectations.js';
import { LEASE_CASES } from './workflow-store-lease-cases.js';
import { PARTIAL_READ_CASES } from './workflow-store-partial-read-cases.js';
import { STREAM_CASES } from './workflow-store-stream-cases.js';
import { ENDING_CASES } from './workflow-store-ending-cases.js';
import { SEARCH_CASES } from './workflow-store-search-cases.js';
import { WORKER_CASES } from './workflow-store-worker-cases.js';
import { QUERY_AND_RETENTION_CASES } from './workflow-store-reading-cases.js';

const INBOX_CASES: readonly StoreCase[] = [
  {
    description: 'starting a workflow again changes nothing, whether it is running or ended',
    releasedTitle: 'a workflow begins once: a second start changes nothing, ended or not',
    run: async (store) => {
      expectEqual(await store.start(WORKFLOW_KEY, NEW_WORKFLOW, 5), true);
      expectEqual(await store.start(WORKFLOW_KEY, { ...NEW_WORKFLOW, input: 'other' }, 6), false);
      const held = await store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, nowMs: 6 });
      expectEqual(held?.record.input, NEW_WORKFLOW.input);
      expectEqual(held?.record.createdMs, 5);
      await store.write(
        WORKFLOW_KEY,
        createWorkflowWrite(held as AcquiredWorkflow, { change: { status: 'completed', result: 1 } }),
      );
      expectEqual(await store.start(WORKFLOW_KEY, NEW_WORKFLOW, 7), false);
    },
  },
  {
    description: 'a repeated event id is reported as known, even after the event is consumed',
    releasedTitle: 'an event of an id that came before is known, consumed or not',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      expectEqual(await store.append(WORKFLOW_KEY, createSignalEvent('e1', 1), SIGNAL_RETENTION), 'added');
      expectEqual(await store.append(WORKFLOW_KEY, createSignalEvent('e1', 2), SIGNAL_RETENTION), 'known');
      const [first] = await store.inbox(WORKFLOW_KEY, 0);
      await store.write(WORKFLOW_KEY, createWorkflowWrite(held, { consumed: [first?.seq ?? 0] }));
      expectEqual(await store.append(WORKFLOW_KEY, createSignalEvent('e1', 3), SIGNAL_RETENTION), 'known');
      expectEqual(await store.inbox(WORKFLOW_KEY, 0), []);
    },
  },
  {
    description: 'the inbox lists events in arrival order with increasing numbers, after a given number',
    releasedTitle: 'events come in the order of arrival, with rising numbers, and from the one asked for',
    run: async (store) => {
      await startAndAcquireLease(store);
      for (const id of ['a', 'b', 'c']) await store.append(WORKFLOW_KEY, createSignalEvent(id), SIGNAL_RETENTION);
      const all = await store.inbox(WORKFLOW_KEY, 0);
      expectEqual(pluck(all, 'eventId'), ['a', 'b', 'c']);
      expectThat(
        all.every(({ seq }, i) => seq > (all[i - 1]?.seq ?? 0)),
        'sequence numbers increase',
      );
      expectEqual((await store.inbox(WORKFLOW_KEY, all[1]?.seq ?? 0)).length, 1);
    },
  },
  {
    description:
      'signals sent before a workflow starts reach it unless they expire, and other early events are dropped',
    releasedTitle:
      'signals before the start are kept for their time and become those of the workflow; other events are not kept',
    run: async (store) => {
      expectEqual(await store.append(WORKFLOW_KEY, createSignalEvent('early'), SIGNAL_RETENTION), 'added');
      expectEqual(await store.append(WORKFLOW_KEY, createSignalEvent('early'), SIGNAL_RETENTION), 'known');
      expectEqual(await store.append(WORKFLOW_KEY, createSignalEvent('too-early'), { nowMs: 0, keepMs: 10 }), 'added');
      expectEqual(await store.append(WORKFLOW_KEY, { eventId: 'c', kind: 'cancel' }, SIGNAL_RETENTION), 'unknown');
      await store.start(WORKFLOW_KEY, NEW_WORKFLOW, 10);
      const held = await store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, nowMs: 10 });
      expectEqual(
        held?.inbox.map(({ eventId }) => eventId),
        ['early'],
      );
      expectEqual(await store.append(WORKFLOW_KEY, createSignalEvent('early'), SIGNAL_RETENTION), 'known');
    },
  },
  {
    description: 'events for an ended workflow are not stored',
    releasedTitle: 'what comes after the end is not kept',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      await store.write(
        WORKFLOW_KEY,
        createWorkflowWrite(held, { change: { status: 'failed', error: { name: 'E', message: 'm' } } }),
      );
      expectEqual(await store.append(WORKFLOW_KEY, createSignalEvent('late'), SIGNAL_RETENTION), 'ended');
      expectEqual((await store.read(WORKFLOW_KEY))?.inbox, []);
    },
  },
];

const WRITE_CASES: readonly StoreCase[] = [
  {
    description: 'one write appends to the journal, consumes events, queues messages and changes the state',
    releasedTitle:
      'a write adds to the journal, takes from the inbox, queues messages and changes the state, all at once',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      await store.append(WORKFLOW_KEY, createSignalEvent('e1'), SIGNAL_RETENTION);
      const [event] = await store.inbox(WORKFLOW_KEY, 0);
      const waits = [{ command: 'sleep', name: 'nap', untilMs: 9 }] as const;
      const message = { topic: 'persistent://a/b/c', payload: 'AA==', properties: {} };
      const answer = await store.write(
        WORKFLOW_KEY,
        createWorkflowWrite(held, {
          entries: [createStepJournalEntry(0)],
          consumed: [event?.seq ?? 0],
          outgoing: [{ messageId: 'm1', message }],
          change: { status: 'running', waits },
        }),
      );
      expectThat(!answer.released, 'the lease is kept');
      const snapshot = await store.read(WORKFLOW_KEY);
      expectEqual(snapshot?.journal, [createStepJournalEntry(0)]);
      expectEqual(snapshot?.inbox, []);
      expectEqual(snapshot?.record.waits, waits);
      expectEqual(await store.takeOutgoing({ ...LEASE_REQUEST, limit: 9 }), [
        { key: WORKFLOW_KEY, messageId: 'm1', message },
      ]);
    },
  },
  {
    description: 'a repeated write is applied once and returns the same result',
    releasedTitle: 'the same write twice is done once and answered alike',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      const write = createWorkflowWrite(held, { entries: [createStepJournalEntry(0)] });
      const answer = await store.write(WORKFLOW_KEY, write);
      expectEqual(await store.write(WORKFLOW_KEY, write), answer);
      expectEqual((await store.read(WORKFLOW_KEY))?.journal, [createStepJournalEntry(0)]);
    },
  },
  {
    description: 'an ended workflow accepts a repeat of its final write and rejects all others',
    releasedTitle: 'a repeat of the write that ended a workflow is answered, any other write to it is refused',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      const end = createWorkflowWrite(held, { change: { status: 'completed', result: { ok: true } } });
      const answer = await store.write(WORKFLOW_KEY, end);
      expectEqual(answer.released, true);
      expectEqual(await store.write(WORKFLOW_KEY, end), answer);
      const after = { epoch: held.epoch, writeVersion: answer.writeVersion };
      await expectRejectedWithCode('WORKFLOW_LEASE_LOST', store.write(WORKFLOW_KEY, createWorkflowWrite(after)));
      expectEqual((await store.get(WORKFLOW_KEY))?.result, { ok: true });
      expectEqual(await store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, nowMs: 99_999 }), undefined);
    },
  },
  {
    description: 'a write with the wrong expected version is rejected and changes nothing',
    releasedTitle: 'a write that expects another version is refused and changes nothing',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      const later = { ...held, writeVersion: held.writeVersion + 1 };
      await expectRejectedWithCode(
        'WORKFLOW_LEASE_LOST',
        store.write(WORKFLOW_KEY, createWorkflowWrite(later, { entries: [createStepJournalEntry(0)] })),
      );
      expectEqual((await store.read(WORKFLOW_KEY))?.journal, []);
    },
  },
  {
    description: 'continuing as new clears the journal, increments the run, sets the new input and keeps the inbox',
    releasedTitle: 'what continues as new has an empty journal, the next run, its new input and its old inbox',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      await store.append(WORKFLOW_KEY, createSignalEvent('kept'), SIGNAL_RETENTION);
      const change = { status: 'continued', input: 'next', seed: 's2', version: 2 } as const;
      await store.write(
        WORKFLOW_KEY,
        createWorkflowWrite(held, { nowMs: 50, entries: [createStepJournalEntry(0)], change }),
      );
      const snapshot = await store.read(WORKFLOW_KEY);
      expectEqual(snapshot?.journal, []);
      expectEqual(snapshot?.inbox.length, 1);
      const { run, input, seed, version, status, runStartedMs, createdMs } = snapshot?.record ?? {};
      expectEqual(
        { run, input, seed, version, status, runStartedMs, createdMs },
        { run: 2, input: 'next', seed: 's2', version: 2, status: 'running', runStartedMs: 50, createdMs: 0 },
      );
    },
  },
  {
    description: 'only continuing as new forgets consumed event ids, and it keeps the newest 1,000',
    releasedTitle:
      'what continues as new forgets the ids of consumed events but for the newest 1,000; no other write forgets any',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      const ids = Array.from({ length: MAX_CONSUMED_EVENT_IDS + 3 }, (_, n) => `e${n}`);
      await Promise.all(ids.map((id) => store.append(WORKFLOW_KEY, createSignalEvent(id), SIGNAL_RETENTION)));
      const [oldest, second, third, ...others] = await store.inbox(WORKFLOW_KEY, 0);
      const unread = others.at(-1);
      const seqs = [second, third, ...others.slice(0, -1)].map((event) => event?.seq ?? 0);
      const answer = await store.write(WORKFLOW_KEY, createWorkflowWrite(held, { consumed: seqs }));
      expectEqual(
        await store.append(WORKFLOW_KEY, createSignalEvent(second?.eventId ?? ''), SIGNAL_RETENTION),
        'known',
      );
      const change = { status: 'continued', seed: 's2', version: 1 } as const;
      await store.write(
        WORKFLOW_KEY,
        createWorkflowWrite({ ...held, ...answer }, { consumed: [oldest?.seq ?? 0], change }),
      );
      const again = async (event: typeof oldest) =>
        store.append(WORKFLOW_KEY, createSignalEvent(event?.eventId ?? ''), SIGNAL_RETENTION);
      expectEqual([await again(third), await again(others[0]), await again(unread)], ['known', 'known', 'known']);
      expectEqual([await again(oldest), await again(second)], ['added', 'added']);
      const left = (await store.inbox(WORKFLOW_KEY, 0)).map(({ eventId }) => eventId);
      expectEqual(
        left,
        [unread, oldest, second].map((event) => event?.eventId),
      );
    },
  },
  {
    description: 'mutating a returned record or journal does not change the store',
    releasedTitle: 'what a reader does to what it got changes nothing',
    run: async (store) => {
      // A store that copies nothing would let this case change the shared fixture too.
      await store.start(WORKFLOW_KEY, structuredClone(NEW_WORKFLOW), 0);
      const held = (await store.acquire(WORKFLOW_KEY, LEASE_REQUEST)) as AcquiredWorkflow;
      (held.record.input as { order: string }).order = 'changed';
      (held.journal as JournalEntry[]).push(createStepJournalEntry(7));
      const snapshot = await store.read(WORKFLOW_KEY);
      expectEqual(snapshot?.record.input, NEW_WORKFLOW.input);
      expectEqual(snapshot?.journal, []);
    },
  },
];

/** @advanced */
export const workflowStoreCases: readonly (WorkflowStoreCase & Pick<CaseTitleFields, 'description'>)[] = [
  ...INBOX_CASES,
  ...WRITE_CASES,
  ...LEASE_CASES,
  ...QUERY_AND_RETENTION_CASES,
  ...SEARCH_CASES,
  ...WORKER_CASES,
  ...ENDING_CASES,
  ...STREAM_CASES,
  ...PARTIAL_READ_CASES,
].map(withStableTitle);
