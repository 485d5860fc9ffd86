// Makes seeded random calls on a workflow store and lists the answers. Stores that agree return the same list.
// Epochs, write versions and inbox positions are left out, because each store chooses its own.
import { memoryWorkflowStore } from 'pulsework/workflow';
import { expect } from 'vitest';
import type { JournalEntry } from '../../src/core/formats/workflow-journal.js';
import type * as Port from '../../src/ports/workflow/workflow-store.js';
import { seeded } from '../support/seeded.js';

const NAMES = ['order', 'refund'];
const KEYS = NAMES.flatMap((name) => ['a', 'Zoë', 'k'.repeat(3_000)].map((id) => ({ name, id })));
const VALUES = [undefined, null, false, 0, 1 / 3, '', 'a\0b', '\udc00', `'"\\`, { list: [1e21, {}] }];
const EVENT_IDS = ['e1', 'e2', 'e3', 'e4', 'e5', 'e6'];

interface Lease {
  readonly epoch: number;
  version: number;
  unread: number[];
  seen: number;
}

const label = ({ name, id }: Port.WorkflowKey) => `${name}/${id.slice(0, 3)}`;
const events = (inbox: readonly Port.InboxEvent[]) => inbox.map((event) => ({ ...event, seq: undefined }));
const contents = (found?: Port.WorkflowSnapshot) => found && [found.record, found.journal, events(found.inbox)];

class WorkflowStoreWalk {
  readonly #store: Port.WorkflowStore;
  readonly #random: () => number;
  /** Includes the leases that a takeover has made stale. */
  readonly #leases = new Map(KEYS.map((key) => [key, new Set<Lease>()]));
  #nowMs = Date.UTC(2026, 0, 1);
  #counter = 0;

  constructor(store: Port.WorkflowStore, seed: number) {
    this.#store = store;
    this.#random = seeded(seed);
  }

  /** Calls for different keys run together, so that a store can group them. Each draws its values before it awaits. */
  async next() {
    this.#nowMs += this.#pick([0, 0, 0.5, 3, 10, 50]);
    const answers = async (call: string, answer: Promise<unknown>) => {
      const value = await answer.catch((error: unknown) => {
        if ((error as { code?: string }).code !== 'WORKFLOW_LEASE_LOST') throw error;
        return 'lease lost';
      });
      return { call, answer: JSON.parse(JSON.stringify(value ?? null)) as unknown };
    };
    if (this.#random() < 0.3) {
      const call = this.#pick(['due', 'list', 'list', 'count', 'relay', 'remove'] as const);
      return [await answers(call, this[call]())];
    }
    const calls = [
      'start',
      'append',
      'append',
      'acquire',
      'renew',
      'write',
      'write',
      'write',
      'restore',
      'read',
    ] as const;
    return Promise.all(
      this.#some(KEYS).map((key) => {
        const call = this.#pick(calls);
        return answers(`${call} ${label(key)}`, this[call](key));
      }),
    );
  }

  start(key: Port.WorkflowKey) {
    const child = { parent: { name: 'order', id: 'p', run: 2, at: 1 }, parentSeed: 'p', startId: 's', startRank: 1 };
    const workflow = { ...this.#run(), attributes: this.#attributes(), ...this.#pick([{}, child]) };
    return this.#store.start(key, workflow, this.#nowMs);
  }

  append(key: Port.WorkflowKey) {
    return this.#store.append(key, this.#event(), { nowMs: this.#nowMs, keepMs: this.#pick([0, 10, 500]) });
  }

  async acquire(key: Port.WorkflowKey) {
    const found = await this.#store.acquire(key, { ...this.#leaseRequest(), versions: this.#versions() });
    if (found === undefined) return undefined;
    const unread = found.inbox.map(({ seq }) => seq);
    this.#leases.get(key)!.add({ epoch: found.epoch, version: found.writeVersion, unread, seen: unread.at(-1) ?? 0 });
    return contents(found);
  }

  async renew(key: Port.WorkflowKey) {
    const lease = this.#someLease(key);
    if (lease === undefined) return this.acquire(key);
    const renewed = await this.#store.renew(key, lease.epoch, this.#leaseRequest());
    if (renewed === undefined) return 'not renewed';
    const hasNews = renewed.inboxSeq > lease.seen;
    const news = await this.#store.inbox(key, lease.seen);
    for (const { seq } of news) lease.unread.push((lease.seen = seq));
    return [hasNews, events(news)];
  }

  async write(key: Port.WorkflowKey) {
    const lease = this.#someLease(key);
    if (lease === undefined) return this.acquire(key);
    const change = this.#change();
    const ends = 'result' in change;
    const write: Port.WorkflowWrite = {
      epoch: lease.epoch,
      expectedVersion: lease.version,
      nowMs: this.#nowMs,
      change,
      entries: this.#entries(),
      consumed: this.#some(lease.unread),
      outgoing: this.#some(['one', 'two']).map((topic) => ({
        messageId: `message-${++this.#counter}`,
        message: { topic, payload: 'e30=', properties: {} },
      })),
      attributes: this.#pick([undefined, this.#attributes()]),
      release:
        ends || this.#flip() ? { seen: lease.seen, wakeMs: this.#pick([undefined, this.#nowMs + 20.5]) } : undefined,
      keepsInbox: ends && this.#flip(),
      unlessNewEvent: ends && this.#flip(),
    };
    this.#leases.get(key)!.delete(lease);
    // A worker repeats a write whose answer it has lost.
    if (this.#random() < 0.2) await this.#store.write(key, write);
    const { writeVersion, released } = await this.#store.write(key, write);
    const wasApplied = writeVersion !== lease.version;
    if (wasApplied) lease.unread = lease.unread.filter((seq) => !write.consumed.includes(seq));
    if (!released) this.#leases.get(key)!.add({ ...lease, version: writeVersion });
    return { wasApplied, released };
  }

  async restore(key: Port.WorkflowKey) {
    const times = { createdMs: this.#nowMs - this.#pick([0, 100]), runStartedMs: this.#nowMs };
    const workflow: Port.RestoredWorkflow = {
      record: {
        ...key,
        ...this.#run(),
        ...times,
        status: 'running',
        run: 2,
        attributes: this.#attributes(),
        waits: [],
      },
      journal: this.#entries(),
      inbox: this.#some([this.#event()]),
      keepsEventIds: this.#flip(),
      forgetsEventIds: this.#some(EVENT_IDS),
    };
    const replacesSeed = this.#random() < 0.2 ? 'stale' : (await this.#store.get(key))?.seed;
    return this.#store.restore({ ...workflow, replacesSeed });
  }

  async read(key: Port.WorkflowKey) {
    return contents(await this.#store.read(key));
  }

  /** Equal wake times have no order. */
  async due() {
    const question = { names: this.#some(NAMES), versions: this.#versions(), beforeMs: this.#nowMs + 30, limit: 10 };
    const due = await this.#store.due(question);
    return [due.map(({ wakeMs }) => wakeMs), Object.fromEntries(due.map((each) => [label(each), each.wakeMs]))];
  }

  async list() {
    const conditions: Partial<Port.WorkflowFilter>[] = [
      {},
      { name: this.#pick(NAMES) },
      { status: this.#pick(['running', 'failed'] as const) },
      { attributes: this.#attributes() },
      { createdFromMs: this.#nowMs - 150 },
      { createdBeforeMs: this.#nowMs - 50 },
    ];
    const order = this.#pick(['oldest', 'newest'] as const);
    const filter = { ...this.#pick(conditions), ...this.#pick(conditions), order, limit: 2 };
    const first = await this.#store.list(filter);
    return [first, await this.#store.list({ ...filter, after: first.at(-1), limit: 10 })];
  }

  async count() {
    return Object.fromEntries((await this.#store.count(NAMES)).map((each) => [`${each.name} ${each.status}`, each]));
  }

  /** Messages have an order only within their workflow. */
  async relay() {
    const taken = await this.#store.takeOutgoing({
      ...this.#leaseRequest(),
      limit: 1_000,
      exceptWorkflows: this.#some(KEYS),
    });
    const queues = KEYS.map((key) => taken.filter((row) => label(row.key) === label(key)));
    await this.#store.sent(this.#some(queues).flatMap((rows) => rows.map(({ messageId }) => messageId)));
    return queues;
  }

  remove() {
    if (this.#flip()) return this.#store.delete(this.#pick(KEYS));
    const names = this.#pick([undefined, this.#some(NAMES)]);
    return this.#store.purge({ nowMs: this.#nowMs, endedBeforeMs: this.#nowMs - 3, limit: 100, names });
  }

  #change(): Port.WorkflowChange {
    const error = this.#pick([undefined, { name: 'Error', message: 'declined' }]);
    return this.#pick<Port.WorkflowChange>([
      { status: 'running', waits: [] },
      {
        status: this.#pick(['running', 'blocked', 'stuck'] as const),
        waits: [{ command: 'signal', name: 'paid' }],
        error,
      },
      { status: 'continued', ...this.#run() },
      { status: this.#pick(['completed', 'failed', 'terminated'] as const), result: this.#pick(VALUES), error },
    ]);
  }

  #someLease(key: Port.WorkflowKey) {
    return [...this.#leases.get(key)!].at(this.#pick([-1, -1, 0]));
  }

  #leaseRequest() {
    return { owner: this.#pick(['worker-1', 'worker-2']), nowMs: this.#nowMs, leaseMs: this.#pick([10, 200]) };
  }

  #run() {
    return { version: this.#pick([1, 2]), seed: `seed-${++this.#counter}`, input: this.#pick(VALUES) };
  }

  #versions() {
    return this.#pick([undefined, NAMES.map((name) => ({ name, version: this.#pick([1, 2]) }))]);
  }

  #event(): Port.WorkflowEvent {
    const kind = this.#pick(['signal', 'signal', 'cancel'] as const);
    return { eventId: this.#pick(EVENT_IDS), kind, name: 'paid', payload: this.#pick(VALUES) };
  }

  #entries() {
    return this.#some([0, 1]).map((at): JournalEntry => ({
      kind: 'completed',
      at,
      atMs: this.#nowMs,
      value: this.#pick(VALUES),
    }));
  }

  #attributes() {
    return Object.fromEntries(this.#some(['shop', 'tier']).map((name) => [name, this.#pick(['x', 'y\0'])]));
  }

  #flip() {
    return this.#random() < 0.5;
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[Math.floor(this.#random() * choices.length)] as T;
  }

  #some<T>(choices: readonly T[]): T[] {
    return choices.filter(() => this.#flip());
  }
}

export async function expectSameAnswersAsMemory(store: Port.WorkflowStore, seed: number) {
  const model = memoryWorkflowStore();
  await Promise.all([model.open(), store.open()]);
  const expected = new WorkflowStoreWalk(model, seed);
  const actual = new WorkflowStoreWalk(store, seed);
  try {
    for (let round = 1; round <= 300; round++) {
      expect(await actual.next(), `round ${round}`).toEqual(await expected.next());
    }
  } finally {
    await store.close();
  }
}
