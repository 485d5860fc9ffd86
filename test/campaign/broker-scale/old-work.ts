// Traffic on a durable broker while one old message or transaction stays open, and what that traffic leaves behind.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Database from 'libsql';
import { EmbeddedBroker } from '../../../src/pulsar/broker/embedded-broker.js';
import { transactionKey } from '../../../src/core/message/transaction-id.js';
import type { MetadataStore } from '../../../src/ports/metadata-store.js';
import { sqliteStore } from '../../../src/sqlite.js';
import { FakeClock, settlePromises } from '../../../src/testing/faults/fake-clock.js';
import { LEDGER_ENTRIES, PAYLOAD_BYTES, type OldWorkCost } from './old-work-growth.js';
import { ScaleClient, TOPIC } from './scale-world.js';

const MONTH_MS = 30 * 86_400_000;
/** The duration is the same for any amount of traffic. A round takes one collection of transaction records. */
const ROUNDS = 2;
const ROUND_MS = 300_000;
const MESSAGES_PER_TRANSACTION = 5;
const TRANSACTIONS_AT_ONCE = 25;
const MESSAGE = { payload: new Uint8Array(PAYLOAD_BYTES), properties: {} };

export interface OldWork {
  readonly name: string;
  /** Whether later messages have to wait for it. */
  readonly blocksTraffic: boolean;
  leaveOpen(world: DurableWorld): Promise<unknown>;
}

export const OLD_WORK: readonly OldWork[] = [
  {
    name: 'one delayed message',
    blocksTraffic: false,
    leaveOpen: ({ broker, clock }) => broker.publish(TOPIC, { ...MESSAGE, deliverAtMs: clock.now() + MONTH_MS }),
  },
  {
    name: 'one transaction with an acknowledgement',
    blocksTraffic: false,
    async leaveOpen({ broker, client }) {
      await broker.publish(TOPIC, MESSAGE);
      await settlePromises();
      const id = await broker.transactions!.begin({ timeoutMs: MONTH_MS });
      await client.handle.acknowledgeIn(transactionKey(id), client.takeIds());
    },
  },
  {
    name: 'one transaction with a message',
    blocksTraffic: true,
    async leaveOpen({ broker }) {
      const id = await broker.transactions!.begin({ timeoutMs: MONTH_MS });
      await broker.producer({ topic: TOPIC }).publish(MESSAGE, 0, undefined, transactionKey(id));
    },
  },
];

export interface Meters {
  /** The steps since the last call. */
  steps(): number;
  liveBytes(): Promise<number>;
}

export async function costOf(work: OldWork, messages: number, meters: Meters): Promise<OldWorkCost> {
  const dir = mkdtempSync(join(tmpdir(), 'pulsework-scale-'));
  try {
    const { steps, liveBytes } = await runTraffic(new DurableWorld(dir), work, messages, meters);
    // Compare with the memory after the broker is gone, because V8 compiles code during the run.
    const memoryBytes = liveBytes - (await meters.liveBytes());
    return { messages, steps, memoryBytes, diskBytes: usedBytesOf(join(dir, 'broker.db')) };
  } finally {
    rmSync(dir, { recursive: true });
  }
}

async function runTraffic(world: DurableWorld, work: OldWork, messages: number, meters: Meters) {
  await world.open();
  await work.leaveOpen(world);
  meters.steps();
  for (let round = 0; round < ROUNDS; round++) {
    await world.traffic(messages / ROUNDS, !work.blocksTraffic);
    await world.collectRecords();
  }
  const measured = { steps: meters.steps(), liveBytes: await meters.liveBytes() };
  await world.broker.close();
  return measured;
}

class DurableWorld {
  readonly clock = new FakeClock();
  readonly broker: EmbeddedBroker;
  readonly client = new ScaleClient(TOPIC);
  #callsInProgress = 0;

  constructor(dir: string) {
    const { clock } = this;
    const store = sqliteStore({ dir, driver: Database });
    const transactions = {
      store: this.#countingCalls(store.metadata),
      retentionMs: 0,
      collectionIntervalMs: ROUND_MS,
      sweepIntervalMs: ROUND_MS,
    };
    this.broker = new EmbeddedBroker({ clock, store, transactions, maxLedgerEntries: LEDGER_ENTRIES });
  }

  async open(): Promise<void> {
    await this.broker.open();
    const request = { topic: TOPIC, subscription: 's', type: 'shared', initialPosition: 'earliest' } as const;
    this.client.handle = this.broker.subscribe({ ...request, consumerName: 'c' }, this.client);
    this.client.handle.flow(Number.MAX_SAFE_INTEGER);
  }

  /** Publishes in transactions, of which every fifth aborts, and acknowledges what they commit. */
  async traffic(messages: number, isDelivered: boolean): Promise<void> {
    for (let sent = 0; sent < messages; sent += TRANSACTIONS_AT_ONCE * MESSAGES_PER_TRANSACTION) {
      const actions = Array.from({ length: TRANSACTIONS_AT_ONCE }, (_, n) => (n % 5 === 0 ? 'abort' : 'commit'));
      await Promise.all(actions.map((action) => this.#transaction(action)));
      if (!isDelivered) continue;
      const committed = actions.filter((action) => action === 'commit').length * MESSAGES_PER_TRANSACTION;
      while (this.client.ids.length < committed) await settlePromises();
      await this.client.handle.acknowledge(this.client.takeIds());
    }
  }

  /** Lets the coordinator's sweeps run, and waits for all their work. */
  async collectRecords(): Promise<void> {
    await this.#whenMetadataIdle();
    await this.clock.advanceBy(ROUND_MS);
    await this.#whenMetadataIdle();
  }

  /** Each call to the store starts from the end of an earlier one, so a turn without any means that the work is done. */
  async #whenMetadataIdle(): Promise<void> {
    do await settlePromises();
    while (this.#callsInProgress > 0);
  }

  #countingCalls(store: MetadataStore): MetadataStore {
    const get = (target: MetadataStore, key: keyof MetadataStore): unknown => {
      const member: unknown = Reflect.get(target, key);
      if (typeof member !== 'function') return member;
      return (...args: unknown[]) => {
        this.#callsInProgress += 1;
        return (member.apply(target, args) as Promise<unknown>).finally(() => (this.#callsInProgress -= 1));
      };
    };
    return new Proxy(store, { get });
  }

  async #transaction(action: 'commit' | 'abort'): Promise<void> {
    const { broker } = this;
    const id = await broker.transactions!.begin({ timeoutMs: ROUND_MS });
    const producer = broker.producer({ topic: TOPIC });
    const publish = (_: unknown, n: number) => producer.publish(MESSAGE, n, undefined, transactionKey(id));
    await Promise.all(Array.from({ length: MESSAGES_PER_TRANSACTION }, publish));
    producer.close();
    await broker.transactions!.end(id, action);
  }
}

/** Free pages do not count, because SQLite reuses them. */
function usedBytesOf(path: string): number {
  const database = new Database(path);
  const read = (name: string): number => (database.prepare(`PRAGMA ${name}`).get() as Record<string, number>)[name]!;
  const bytes = (read('page_count') - read('freelist_count')) * read('page_size');
  database.close();
  return bytes;
}
