// The workflow relay while the broker rejects some or all messages.
import { FakeClock } from 'pulsework/testing';
import { memoryWorkflowStore, type OutgoingRequest, type OutgoingRow, type WorkflowStore } from 'pulsework/workflow';
import { beforeEach, describe, expect, it } from 'vitest';
import type { MessageId } from '../../../../../src/core/message/message-id.js';
import type { PendingPublish } from '../../../../../src/handlers/state/pending-settlement.js';
import type { PublishFailure } from '../../../../../src/handlers/base/publish-failure.js';
import { WorkflowOutboxRelay } from '../../../../../src/workflow/worker/publish/relay.js';
import { storeWith } from '../../../../support/workflow/store-with.js';
import { WorkflowRecords } from '../../../../../src/workflow/storage/workflow-records.js';

const RECEIPT: MessageId = { ledgerId: 1n, entryId: 1n, partition: -1, batchIndex: -1 } as unknown as MessageId;
const nothing = (): void => undefined;
const logger = { debug: nothing, info: nothing, warn: nothing, error: nothing };

let clock: FakeClock;
let store: WorkflowStore;
let relay: WorkflowOutboxRelay;
/** Of messages whose publish fails, by topic or by id. */
let failing: Map<string, PublishFailure['kind']>;
let tries: { readonly id: string }[];
let stalls: number;
let arrived: string[];
let takes: { readonly rows: number; readonly leftOut: number }[];
let underWay: number;
let mostUnderWay: number;
/** As if another process had all of them. */
let isParted: boolean;

beforeEach(async () => {
  clock = new FakeClock();
  store = memoryWorkflowStore();
  failing = new Map();
  tries = [];
  arrived = [];
  takes = [];
  underWay = 0;
  mostUnderWay = 0;
  isParted = false;
  stalls = 0;
  await store.open();
  const takeOutgoing = async (request: OutgoingRequest) => {
    const rows = isParted ? [] : await store.takeOutgoing(request);
    takes.push({ rows: rows.length, leftOut: request.exceptWorkflows?.length ?? 0 });
    return rows;
  };
  const counted = storeWith(store, { takeOutgoing });
  relay = new WorkflowOutboxRelay({
    deps: { records: WorkflowRecords.of(counted, { clock }), clock, logger, owner: 'one', leaseMs: 30_000 },
    publish,
    stalls: {
      stalled: () => {
        stalls += 1;
        return () => void (stalls -= 1);
      },
    },
  });
});

async function publish(pending: PendingPublish): Promise<PublishFailure | undefined> {
  const id = String(pending.message.properties['id']);
  tries.push({ id });
  mostUnderWay = Math.max(mostUnderWay, ++underWay);
  await Promise.resolve();
  underWay -= 1;
  const kind = failing.get(pending.topic) ?? failing.get(id);
  if (kind !== undefined) return { kind, error: new Error('not now') };
  pending.receipt = RECEIPT;
  arrived.push(id);
  return undefined;
}

/** Of the workflow `id`: messages `id/0`, `id/1`, ... */
async function write(id: string, count: number, topic = 'a'): Promise<void> {
  const key = { name: 'job', id };
  await store.start(key, { version: 1, seed: 's', attributes: {} }, 0);
  const held = await store.acquire(key, { owner: 'one', nowMs: 0, leaseMs: 1 });
  const outgoing = Array.from({ length: count }, (_, n): OutgoingRow => {
    const properties = { id: `${id}/${n}` };
    return { messageId: `${id}/${n}`, message: { topic, payload: null, properties } };
  });
  const change = { status: 'running', waits: [] } as const;
  const { epoch = 0, writeVersion: expectedVersion = 0 } = held ?? {};
  await store.write(key, { epoch, expectedVersion, nowMs: 0, entries: [], consumed: [], outgoing, change });
}

async function pass(seconds: number): Promise<void> {
  for (let n = 0; n < seconds; n++) {
    relay.wake();
    await clock.advanceBy(1_000);
  }
}

it('the workflow relay limits its reads and retries during a broker outage, then sends every message once, in order', async () => {
  failing.set('a', 'transient');
  for (let n = 0; n < 1_250; n++) await write(`w${n}`, 4);
  await pass(120);

  expect(Math.max(...takes.map(({ rows }) => rows))).toBe(100);
  expect(Math.max(...takes.map(({ leftOut }) => leftOut))).toBeLessThan(1_100);
  expect(mostUnderWay).toBeLessThanOrEqual(100);
  // At once and each five seconds the first messages of 25 workflows: no wake in between tries them again.
  expect(tries).toHaveLength((1 + 120 / 5) * 25);
  expect(takes.length).toBeLessThanOrEqual((1 + 120 / 5) * 10);

  failing.clear();
  await pass(10);
  expect(arrived).toHaveLength(5_000);
  expect(new Set(arrived).size).toBe(5_000);
  const inOrder = byWorkflow();
  expect(inOrder.size).toBe(1_250);
  for (const [id, own] of inOrder) expect(own).toEqual([0, 1, 2, 3].map((at) => `${id}/${at}`));
});

function byWorkflow(): ReadonlyMap<string, string[]> {
  const found = new Map<string, string[]>();
  for (const id of arrived) {
    const [workflow = ''] = id.split('/');
    const own = found.get(workflow) ?? [];
    own.push(id);
    found.set(workflow, own);
  }
  return found;
}

it('an outgoing message that the broker rejects permanently blocks only later messages of the same workflow', async () => {
  for (let n = 0; n < 150; n++) {
    await write(`bad${n}`, 3);
    failing.set(`bad${n}/0`, 'message-rejected');
  }
  for (let n = 0; n < 150; n++) await write(`good${n}`, 1);
  await pass(1);
  expect(arrived).toHaveLength(150);

  await pass(8);
  expect(tries.filter(({ id }) => id === 'bad0/0')).toHaveLength(2);
  failing.clear();
  await pass(5);
  expect(arrived).toHaveLength(600);
  expect(byWorkflow().get('bad7')).toEqual(['bad7/0', 'bad7/1', 'bad7/2']);
});

it("1,500 outgoing messages queued behind one workflow's rejected message do not delay another workflow's messages", async () => {
  failing.set('bad/0', 'message-rejected');
  await write('bad', 1_500);
  await write('good', 2);
  await pass(1);

  expect(arrived).toEqual(['good/0', 'good/1']);
});

it('an unavailable topic does not block the relay for other topics', async () => {
  failing.set('a', 'transient');
  for (let n = 0; n < 500; n++) await write(`w${n}`, 1);
  await write('other', 1, 'b');
  await pass(1);

  expect(arrived).toEqual(['other/0']);
  expect(tries).toHaveLength(101);
});

it('the workflow outbox relay reports stalled progress once while a topic rejects publishes, until another worker takes over the messages', async () => {
  failing.set('a', 'topic-rejected');
  await write('v', 1);
  await write('w', 1);
  await pass(6);
  expect([tries.length, stalls]).toEqual([4, 1]);

  isParted = true;
  await pass(10);
  expect([tries.length, stalls]).toEqual([4, 0]);
});

it('the workflow relay does not republish a message when marking it as sent fails', async () => {
  await write('w', 2);
  const sent = store.sent.bind(store);
  store.sent = () => Promise.reject(new Error('not now'));
  await pass(11);
  store.sent = sent;
  await pass(6);

  expect(arrived).toEqual(['w/0', 'w/1']);
  expect(await store.takeOutgoing({ owner: 'one', nowMs: 0, leaseMs: 1, limit: 9 })).toEqual([]);
});

describe('the workflow relay with a store that groups starts', () => {
  /** The first message of each group. */
  let groups: string[];
  let stallReports: number;

  /** A group has three messages at most, and stores those before the first that fails. */
  beforeEach(() => {
    groups = [];
    stallReports = 0;
    relay = new WorkflowOutboxRelay({
      deps: { records: WorkflowRecords.of(store, { clock }), clock, logger, owner: 'one', leaseMs: 30_000 },
      publish,
      publishStarts: async (messages) => {
        const group = [...messages].slice(0, 3);
        groups.push(String(group[0]?.message.properties['id']));
        let sentCount = 0;
        while (sentCount < group.length && !failing.has('groups') && (await publish(group[sentCount]!)) === undefined) {
          sentCount += 1;
        }
        return { size: group.length, sentCount };
      },
      stalls: {
        stalled: () => {
          stalls += 1;
          stallReports += 1;
          return () => void (stalls -= 1);
        },
      },
    });
  });

  it.each([
    { name: 'in groups, and the last one alone', fails: false },
    { name: 'singly after their group has failed', fails: true },
  ])('sends seven messages $name', async ({ fails }) => {
    if (fails) failing.set('groups', 'transient');
    await write('w', 7);
    await pass(1);

    expect(groups).toEqual(['w/0', 'w/3']);
    expect(arrived).toEqual(Array.from({ length: 7 }, (_, n) => `w/${n}`));
  });

  it('does not repeat a group when marking it as sent fails', async () => {
    await write('w', 2);
    store.sent = () => Promise.reject(new Error('not now'));
    await pass(11);

    expect(arrived).toEqual(['w/0', 'w/1']);
  });

  it('tries no group on a topic that waits for its retry', async () => {
    failing.set('a', 'topic-rejected');
    await write('v', 2);
    await pass(1);
    await write('w', 2);
    await pass(1);

    expect(groups).toEqual(['v/0']);
  });

  it('reports one stall while groups fail, and ends it when a group is stored', async () => {
    failing.set('a', 'topic-rejected');
    await write('w', 3);
    await pass(20);
    expect([stalls, stallReports]).toEqual([1, 1]);

    failing.clear();
    // The rows stay in the store, so only the group's success can end the stall.
    store.sent = () => Promise.reject(new Error('not now'));
    await pass(6);
    expect(stalls).toBe(0);
  });
});
