// Workflow store cases for leases, wake-ups and outgoing messages.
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
import { pluck } from '../transport/expectations.js';
import { expectEqual, expectThat, expectRejectedWithCode } from './workflow-store-expectations.js';

const DUE_WORKFLOWS_QUERY = { names: ['fulfil'], beforeMs: 0, limit: 10 };
const outgoingMessage = { topic: 'persistent://a/b/c', payload: null, properties: {} };

export const LEASE_CASES: readonly StoreCase[] = [
  {
    description: 'one of several concurrent workers acquires the lease, and holds it until it expires',
    releasedTitle: 'of many that want a workflow one gets it, until its lease is over and not a millisecond less',
    run: async (store) => {
      await store.start(WORKFLOW_KEY, NEW_WORKFLOW, 0);
      const all = await Promise.all(
        ['a', 'b', 'c'].map((owner) => store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, owner })),
      );
      expectEqual(all.filter((held) => held !== undefined).length, 1);
      expectEqual(await store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, nowMs: 999 }), undefined);
      const next = await store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, owner: 'two', nowMs: 1_000 });
      expectThat(
        (next?.epoch ?? 0) > (all.find((held) => held !== undefined)?.epoch ?? 0),
        'the lease epoch increases',
      );
    },
  },
  {
    description: 'writes and renewals with an older lease epoch are rejected, even after the newer lease expires',
    releasedTitle:
      'nothing is accepted under an older epoch: no write, no renewal, not even when the newer owner is gone',
    run: async (store) => {
      const old = await startAndAcquireLease(store);
      const next = await store.acquire(WORKFLOW_KEY, { owner: 'two', nowMs: 1_000, leaseMs: 10 });
      await expectRejectedWithCode(
        'WORKFLOW_LEASE_LOST',
        store.write(WORKFLOW_KEY, createWorkflowWrite(old, { entries: [createStepJournalEntry(0)] })),
      );
      expectEqual(await store.renew(WORKFLOW_KEY, old.epoch, { nowMs: 2_000, leaseMs: 1_000 }), undefined);
      expectEqual((await store.read(WORKFLOW_KEY))?.journal, []);
      expectEqual(next?.writeVersion, old.writeVersion);
    },
  },
  {
    description: 'acquire may omit the journal only if the caller has the current run and version',
    releasedTitle:
      'whoever knows the newest version may get no journal, whoever knows another one, or another run, gets it whole',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      const entries = [createStepJournalEntry(0), createStepJournalEntry(1)];
      const { writeVersion } = await store.write(
        WORKFLOW_KEY,
        createWorkflowWrite(held, { entries, release: { seen: 0 } }),
      );
      const { seed } = NEW_WORKFLOW;
      const known = await store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, known: { seed, writeVersion } });
      expectEqual([known?.writeVersion, known?.record.status], [writeVersion, 'running']);
      expectThat([0, 2].includes(known?.journal.length ?? -1), 'the journal is either omitted or complete');
      const older = { seed, writeVersion: writeVersion - 1 };
      expectEqual(
        (await store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, nowMs: 5_000, known: older }))?.journal,
        entries,
      );
      const other = { seed: 'another', writeVersion };
      expectEqual(
        (await store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, nowMs: 9_000, known: other }))?.journal,
        entries,
      );
    },
  },
  {
    description: 'the owner of an expired lease can write and renew until another worker acquires it',
    releasedTitle: 'an owner whose lease is over may still write and renew while nobody else has taken it',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      const answer = await store.write(
        WORKFLOW_KEY,
        createWorkflowWrite(held, { nowMs: 5_000, entries: [createStepJournalEntry(0)] }),
      );
      expectEqual(await store.renew(WORKFLOW_KEY, held.epoch, { nowMs: 5_000, leaseMs: 1_000 }), { inboxSeq: 0 });
      expectEqual(await store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, owner: 'two', nowMs: 5_999 }), undefined);
      await store.write(WORKFLOW_KEY, createWorkflowWrite({ ...held, ...answer }));
    },
  },
  {
    description: 'a lease renewal returns the newest inbox sequence number',
    releasedTitle: 'a renewal tells of the newest event',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      await store.append(WORKFLOW_KEY, createSignalEvent('e1'), SIGNAL_RETENTION);
      const [event] = await store.inbox(WORKFLOW_KEY, 0);
      expectEqual(await store.renew(WORKFLOW_KEY, held.epoch, LEASE_REQUEST), { inboxSeq: event?.seq });
    },
  },
  {
    description: 'releasing a lease sets the wake time, and without one only an event wakes the workflow',
    releasedTitle: 'a release gives the lease up and sets the wake time; without one only an event wakes',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      const answer = await store.write(WORKFLOW_KEY, createWorkflowWrite(held, { release: { seen: 0, wakeMs: 700 } }));
      expectEqual(answer.released, true);
      expectEqual(await store.due({ ...DUE_WORKFLOWS_QUERY, beforeMs: 699 }), []);
      expectEqual(await store.due({ ...DUE_WORKFLOWS_QUERY, beforeMs: 700 }), [{ ...WORKFLOW_KEY, wakeMs: 700 }]);
      const again = await store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, nowMs: 700 });
      await store.write(WORKFLOW_KEY, createWorkflowWrite(again ?? held, { release: { seen: 0 } }));
      expectEqual(await store.due({ ...DUE_WORKFLOWS_QUERY, beforeMs: 1e12 }), []);
      await store.append(WORKFLOW_KEY, createSignalEvent('e1'), { nowMs: 800, keepMs: 1 });
      expectEqual(await store.due({ ...DUE_WORKFLOWS_QUERY, beforeMs: 800 }), [{ ...WORKFLOW_KEY, wakeMs: 800 }]);
    },
  },
  {
    description: 'a release keeps the lease if the inbox has an event that the owner has not seen',
    releasedTitle: 'an event that came in meanwhile keeps the lease with its owner, unless it was seen',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      await store.append(WORKFLOW_KEY, createSignalEvent('e1'), SIGNAL_RETENTION);
      const [event] = await store.inbox(WORKFLOW_KEY, 0);
      const answer = await store.write(WORKFLOW_KEY, createWorkflowWrite(held, { release: { seen: 0 } }));
      expectEqual(answer.released, false);
      expectEqual(await store.acquire(WORKFLOW_KEY, { ...LEASE_REQUEST, owner: 'two', nowMs: 999 }), undefined);
      const seen = await store.write(
        WORKFLOW_KEY,
        createWorkflowWrite({ ...held, ...answer }, { release: { seen: event?.seq ?? 0 } }),
      );
      expectEqual(seen.released, true);
    },
  },
  {
    description: 'a workflow is due after its lease expires, but not while it is leased or once it has ended',
    releasedTitle: 'a workflow that is held is not due, one whose owner is gone is; an ended one never',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      await store.append(WORKFLOW_KEY, createSignalEvent('e1'), SIGNAL_RETENTION);
      expectEqual(await store.due({ ...DUE_WORKFLOWS_QUERY, beforeMs: 999 }), []);
      expectEqual((await store.due({ ...DUE_WORKFLOWS_QUERY, beforeMs: 1_000 })).length, 1);
      await store.write(WORKFLOW_KEY, createWorkflowWrite(held, { change: { status: 'cancelled' } }));
      expectEqual(await store.due({ ...DUE_WORKFLOWS_QUERY, beforeMs: 1e12 }), []);
    },
  },
  {
    description: 'due workflows are listed by wake time, filtered by name and limited in number',
    releasedTitle: 'what is due comes by its time, only of the names asked for, and no more than asked for',
    run: async (store) => {
      for (const [id, at] of [
        ['b', 2],
        ['a', 1],
        ['c', 3],
      ] as const) {
        await store.start({ name: 'fulfil', id }, NEW_WORKFLOW, at);
      }
      await store.start({ name: 'other', id: 'x' }, NEW_WORKFLOW, 0);
      const due = await store.due({ ...DUE_WORKFLOWS_QUERY, beforeMs: 10, limit: 2 });
      expectEqual(pluck(due, 'id'), ['a', 'b']);
    },
  },
  {
    description: 'outgoing messages are leased to one owner until the lease expires, and removed once sent',
    releasedTitle: 'messages are one owner’s until its time is over, then anyone’s, and gone once sent',
    run: async (store) => {
      const held = await startAndAcquireLease(store);
      const outgoing = ['m1', 'm2'].map((messageId) => ({ messageId, message: outgoingMessage }));
      await store.write(WORKFLOW_KEY, createWorkflowWrite(held, { outgoing }));
      const first = await store.takeOutgoing({ owner: 'one', nowMs: 0, leaseMs: 100, limit: 1 });
      expectEqual(pluck(first, 'messageId'), ['m1']);
      // The second message must not overtake the first, which is still leased.
      expectEqual(await store.takeOutgoing({ owner: 'two', nowMs: 99, leaseMs: 100, limit: 9 }), []);
      const late = await store.takeOutgoing({ owner: 'two', nowMs: 100, leaseMs: 100, limit: 9 });
      expectEqual(pluck(late, 'messageId'), ['m1', 'm2']);
      await store.sent(['m1', 'unknown']);
      const left = await store.takeOutgoing({ owner: 'two', nowMs: 150, leaseMs: 100, limit: 9 });
      expectEqual(pluck(left, 'messageId'), ['m2']);
    },
  },
  {
    description: 'takeOutgoing skips the messages of excluded workflows and returns all others',
    releasedTitle: 'no messages are taken of workflows that are to be left out, and all those of others are',
    run: async (store) => {
      const first = WORKFLOW_KEY;
      const second = { name: 'fulfil', id: '"A-2"' };
      const third = { name: 'fulfil,A', id: '1' };
      for (const key of [first, second, third]) {
        const outgoing = [1, 2].map((n) => ({ messageId: `${key.id}/${n}`, message: outgoingMessage }));
        await store.write(key, createWorkflowWrite(await startAndAcquireLease(store, key), { outgoing }));
      }
      const taken = await store.takeOutgoing({ ...LEASE_REQUEST, limit: 2, exceptWorkflows: [first, third] });
      expectEqual(pluck(taken, 'messageId'), ['"A-2"/1', '"A-2"/2']);
      expectEqual(
        await store.takeOutgoing({ ...LEASE_REQUEST, limit: 9, exceptWorkflows: [first, second, third] }),
        [],
      );
      const all = await store.takeOutgoing({
        ...LEASE_REQUEST,
        limit: 9,
        exceptWorkflows: [{ name: 'fulfil', id: 'A' }],
      });
      expectEqual(all.length, 6);
    },
  },
];
