// Conformance cases for WorkflowStore. Run each on an open, empty store. Times are passed in, so no case sleeps.
import type { JournalEntry } from '../../../core/records/workflow-journal.js';
import { CONSUMED_IDS_KEPT } from '../../../ports/workflow-state.js';
import type { AcquiredWorkflow } from '../../../ports/workflow-store.js';
import { withTitle, type CaseNames } from '../case-titles.js';
import {
  KEEP,
  KEY,
  LEASE,
  NEW,
  begun,
  entry,
  signal,
  writeOf,
  type StoreCase,
  type WorkflowStoreCase,
} from './workflow-store-case.js';
import { pluck } from '../transport/expectations.js';
import { equal, expectThat, rejectsWith } from './workflow-store-expectations.js';
import { LEASE_CASES } from './workflow-store-lease-cases.js';
import { OPTIONAL_CASES } from './workflow-store-optional-cases.js';
import { READING_CASES } from './workflow-store-reading-cases.js';

const INBOX_CASES: readonly StoreCase[] = [
  {
    description: 'starting a workflow again changes nothing, whether it is running or ended',
    releasedTitle: 'a workflow begins once: a second start changes nothing, ended or not',
    run: async (store) => {
      equal(await store.start(KEY, NEW, 5), true);
      equal(await store.start(KEY, { ...NEW, input: 'other' }, 6), false);
      const held = await store.acquire(KEY, { ...LEASE, nowMs: 6 });
      equal(held?.record.input, NEW.input);
      equal(held?.record.createdMs, 5);
      await store.write(KEY, writeOf(held as AcquiredWorkflow, { change: { status: 'completed', result: 1 } }));
      equal(await store.start(KEY, NEW, 7), false);
    },
  },
  {
    description: 'a repeated event id is reported as known, even after the event is consumed',
    releasedTitle: 'an event of an id that came before is known, consumed or not',
    run: async (store) => {
      const held = await begun(store);
      equal(await store.append(KEY, signal('e1', 1), KEEP), 'added');
      equal(await store.append(KEY, signal('e1', 2), KEEP), 'known');
      const [first] = await store.inbox(KEY, 0);
      await store.write(KEY, writeOf(held, { consumed: [first?.seq ?? 0] }));
      equal(await store.append(KEY, signal('e1', 3), KEEP), 'known');
      equal(await store.inbox(KEY, 0), []);
    },
  },
  {
    description: 'the inbox lists events in arrival order with increasing numbers, after a given number',
    releasedTitle: 'events come in the order of arrival, with rising numbers, and from the one asked for',
    run: async (store) => {
      await begun(store);
      for (const id of ['a', 'b', 'c']) await store.append(KEY, signal(id), KEEP);
      const all = await store.inbox(KEY, 0);
      equal(pluck(all, 'eventId'), ['a', 'b', 'c']);
      expectThat(
        all.every(({ seq }, i) => seq > (all[i - 1]?.seq ?? 0)),
        'sequence numbers increase',
      );
      equal((await store.inbox(KEY, all[1]?.seq ?? 0)).length, 1);
    },
  },
  {
    description:
      'signals sent before a workflow starts reach it unless they expire, and other early events are dropped',
    releasedTitle:
      'signals before the start are kept for their time and become those of the workflow; other events are not kept',
    run: async (store) => {
      equal(await store.append(KEY, signal('early'), KEEP), 'added');
      equal(await store.append(KEY, signal('early'), KEEP), 'known');
      equal(await store.append(KEY, signal('too-early'), { nowMs: 0, keepMs: 10 }), 'added');
      equal(await store.append(KEY, { eventId: 'c', kind: 'cancel' }, KEEP), 'unknown');
      await store.start(KEY, NEW, 10);
      const held = await store.acquire(KEY, { ...LEASE, nowMs: 10 });
      equal(
        held?.inbox.map(({ eventId }) => eventId),
        ['early'],
      );
      equal(await store.append(KEY, signal('early'), KEEP), 'known');
    },
  },
  {
    description: 'events for an ended workflow are not stored',
    releasedTitle: 'what comes after the end is not kept',
    run: async (store) => {
      const held = await begun(store);
      await store.write(KEY, writeOf(held, { change: { status: 'failed', error: { name: 'E', message: 'm' } } }));
      equal(await store.append(KEY, signal('late'), KEEP), 'ended');
      equal((await store.read(KEY))?.inbox, []);
    },
  },
];

const WRITE_CASES: readonly StoreCase[] = [
  {
    description: 'one write appends to the journal, consumes events, queues messages and changes the state',
    releasedTitle:
      'a write adds to the journal, takes from the inbox, queues messages and changes the state, all at once',
    run: async (store) => {
      const held = await begun(store);
      await store.append(KEY, signal('e1'), KEEP);
      const [event] = await store.inbox(KEY, 0);
      const waits = [{ command: 'sleep', name: 'nap', untilMs: 9 }] as const;
      const message = { topic: 'persistent://a/b/c', payload: 'AA==', properties: {} };
      const answer = await store.write(
        KEY,
        writeOf(held, {
          entries: [entry(0)],
          consumed: [event?.seq ?? 0],
          outgoing: [{ messageId: 'm1', message }],
          change: { status: 'running', waits },
        }),
      );
      expectThat(!answer.released, 'the lease is kept');
      const snapshot = await store.read(KEY);
      equal(snapshot?.journal, [entry(0)]);
      equal(snapshot?.inbox, []);
      equal(snapshot?.record.waits, waits);
      equal(await store.takeOutgoing({ ...LEASE, limit: 9 }), [{ key: KEY, messageId: 'm1', message }]);
    },
  },
  {
    description: 'a repeated write is applied once and returns the same result',
    releasedTitle: 'the same write twice is done once and answered alike',
    run: async (store) => {
      const held = await begun(store);
      const write = writeOf(held, { entries: [entry(0)] });
      const answer = await store.write(KEY, write);
      equal(await store.write(KEY, write), answer);
      equal((await store.read(KEY))?.journal, [entry(0)]);
    },
  },
  {
    description: 'an ended workflow accepts a repeat of its final write and rejects all others',
    releasedTitle: 'a repeat of the write that ended a workflow is answered, any other write to it is refused',
    run: async (store) => {
      const held = await begun(store);
      const end = writeOf(held, { change: { status: 'completed', result: { ok: true } } });
      const answer = await store.write(KEY, end);
      equal(answer.released, true);
      equal(await store.write(KEY, end), answer);
      const after = { epoch: held.epoch, writeVersion: answer.writeVersion };
      await rejectsWith('WORKFLOW_LEASE_LOST', store.write(KEY, writeOf(after)));
      equal((await store.get(KEY))?.result, { ok: true });
      equal(await store.acquire(KEY, { ...LEASE, nowMs: 99_999 }), undefined);
    },
  },
  {
    description: 'a write with the wrong expected version is rejected and changes nothing',
    releasedTitle: 'a write that expects another version is refused and changes nothing',
    run: async (store) => {
      const held = await begun(store);
      const later = { ...held, writeVersion: held.writeVersion + 1 };
      await rejectsWith('WORKFLOW_LEASE_LOST', store.write(KEY, writeOf(later, { entries: [entry(0)] })));
      equal((await store.read(KEY))?.journal, []);
    },
  },
  {
    description: 'continuing as new clears the journal, increments the run, sets the new input and keeps the inbox',
    releasedTitle: 'what continues as new has an empty journal, the next run, its new input and its old inbox',
    run: async (store) => {
      const held = await begun(store);
      await store.append(KEY, signal('kept'), KEEP);
      const change = { status: 'continued', input: 'next', seed: 's2', version: 2 } as const;
      await store.write(KEY, writeOf(held, { nowMs: 50, entries: [entry(0)], change }));
      const snapshot = await store.read(KEY);
      equal(snapshot?.journal, []);
      equal(snapshot?.inbox.length, 1);
      const { run, input, seed, version, status, runStartedMs, createdMs } = snapshot?.record ?? {};
      equal(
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
      const held = await begun(store);
      const ids = Array.from({ length: CONSUMED_IDS_KEPT + 3 }, (_, n) => `e${n}`);
      await Promise.all(ids.map((id) => store.append(KEY, signal(id), KEEP)));
      const [oldest, second, third, ...others] = await store.inbox(KEY, 0);
      const unread = others.at(-1);
      const seqs = [second, third, ...others.slice(0, -1)].map((event) => event?.seq ?? 0);
      const answer = await store.write(KEY, writeOf(held, { consumed: seqs }));
      equal(await store.append(KEY, signal(second?.eventId ?? ''), KEEP), 'known');
      const change = { status: 'continued', seed: 's2', version: 1 } as const;
      await store.write(KEY, writeOf({ ...held, ...answer }, { consumed: [oldest?.seq ?? 0], change }));
      const again = async (event: typeof oldest) => store.append(KEY, signal(event?.eventId ?? ''), KEEP);
      equal([await again(third), await again(others[0]), await again(unread)], ['known', 'known', 'known']);
      equal([await again(oldest), await again(second)], ['added', 'added']);
      const left = (await store.inbox(KEY, 0)).map(({ eventId }) => eventId);
      equal(
        left,
        [unread, oldest, second].map((event) => event?.eventId),
      );
    },
  },
  {
    description: 'mutating a returned record or journal does not change the store',
    releasedTitle: 'what a reader does to what it got changes nothing',
    run: async (store) => {
      const held = await begun(store);
      (held.record.input as { order: string }).order = 'changed';
      (held.journal as JournalEntry[]).push(entry(7));
      const snapshot = await store.read(KEY);
      equal(snapshot?.record.input, NEW.input);
      equal(snapshot?.journal, []);
    },
  },
];

export const workflowStoreCases: readonly (WorkflowStoreCase & Pick<CaseNames, 'description'>)[] = [
  ...INBOX_CASES,
  ...WRITE_CASES,
  ...LEASE_CASES,
  ...READING_CASES,
  ...OPTIONAL_CASES,
].map(withTitle);
