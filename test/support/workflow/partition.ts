// Cuts a worker off from the store during a step. A second worker takes over the workflow, and then the first
// reconnects. Its late writes have an old epoch, so the store must reject them.
import { Runtime, consoleLogger, seconds, type Clock } from 'pulsework';
import { EmbeddedBroker, embedded, type EmbeddedTransport } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { settlePromises } from '../../../src/testing/faults/fake-clock.js';
import {
  Workflows,
  defineWorkflow,
  type JournalEntry,
  type WorkflowKey,
  type WorkflowRecord,
  type WorkflowStore,
  type WorkflowWrite,
} from 'pulsework/workflow';
import { z } from 'zod';
import { seeded } from '../seeded.js';
import { FreezableClock } from './standing-clock.js';

/**
 * - `fails`: the worker's store calls fail at once.
 * - `held`: the write of the step's result, and all later calls, are delayed until the worker reconnects.
 * - `stands`: like `held`, but the worker and its clock also freeze, so it does not notice the delay.
 */
export type Partition = 'fails' | 'held' | 'stands';

/** When the first worker reconnects: while the second runs the step, or between the takeover and its first write. */
export type ReconnectTime = 'while the other runs' | 'before the other writes';

/** A write that reached the store. */
export interface SeenWrite {
  readonly worker: string;
  readonly epoch: number;
  /** The highest epoch that the store had issued at that time. */
  readonly newestEpoch: number;
  readonly isAccepted: boolean;
}

export interface PartitionReport {
  readonly record: WorkflowRecord | undefined;
  readonly journal: readonly JournalEntry[];
  readonly writes: readonly SeenWrite[];
  /** The side effects of the steps, in order. */
  readonly effects: readonly string[];
}

/** Longer than a lease, a scan and both runs of the step. */
const LIMIT_MS = seconds(300);
/** The first attempt ends before the second worker takes over. */
const FIRST_RUN_MS = seconds(8);
/** The second attempt is long enough for the first worker to reconnect during it. */
const SECOND_RUN_MS = seconds(40);
const JOB = { name: 'job', id: '1' };

/** @param newStore opens a separate connection to the same database for each worker */
export async function runPartition(
  partition: Partition,
  reconnectTime: ReconnectTime,
  newStore: () => WorkflowStore,
): Promise<PartitionReport> {
  const fleet = new PartitionedFleet(newStore);
  const one = await fleet.worker('one', FIRST_RUN_MS);
  void one.workflows.start('job', { id: JOB.id, input: null });
  await fleet.until(() => fleet.effects.includes('one begins'));
  await fleet.clock.advanceBy(seconds(2));
  one.disconnect(partition);
  const beforeWrite = reconnectTime === 'before the other writes' ? () => one.reconnect() : undefined;
  const two = await fleet.worker('two', SECOND_RUN_MS, beforeWrite);
  await fleet.until(() => fleet.effects.includes('two begins'));
  await fleet.clock.advanceBy(seconds(4));
  one.reconnect();
  await fleet.until(async () => (await two.store.get(JOB))?.status === 'completed');
  // Gives the first worker time for any late writes.
  await fleet.clock.advanceBy(seconds(60));
  const snapshot = await two.store.read(JOB);
  await fleet.close(one, two);
  return { record: snapshot?.record, journal: snapshot?.journal ?? [], writes: fleet.writes, effects: fleet.effects };
}

interface Worker {
  readonly runtime: Runtime;
  readonly workflows: Workflows;
  /** Direct access to the store, unaffected by the partition. */
  readonly store: WorkflowStore;
  disconnect(partition: Partition): void;
  reconnect(): void;
}

class PartitionedFleet {
  readonly clock = new FakeClock();
  readonly effects: string[] = [];
  readonly writes: SeenWrite[] = [];
  readonly #broker = new EmbeddedBroker({ clock: this.clock });
  readonly #newStore: () => WorkflowStore;
  /** Calls that the store has not answered. */
  readonly #calls = new Set<Promise<unknown>>();
  #newestEpoch = 0;

  constructor(newStore: () => WorkflowStore) {
    this.#newStore = newStore;
  }

  /** @param beforeWrite runs before the worker's first write, which waits for the store calls that it causes */
  async worker(name: string, stepMs: number, beforeWrite?: () => void): Promise<Worker> {
    const clock = new FreezableClock(this.clock);
    const store = this.#newStore();
    const link = new StoreLink(
      () => clock.freeze(),
      async () => {
        beforeWrite?.();
        await settlePromises();
        await Promise.allSettled(this.#calls);
      },
    );
    const reached = this.#watched(name, store, link);
    const transport = withClock(embedded({ broker: this.#broker }), clock);
    const random = seeded(name.charCodeAt(0));
    const logger = consoleLogger({ level: 'silent' });
    const runtime = await this.#awaited(Runtime.start({ transport, handlers: [], logger, random }));
    const definitions = [this.#job(name, stepMs, clock)];
    const workflows = await this.#awaited(Workflows.start({ runtime, store: reached, definitions }));
    return {
      runtime,
      workflows,
      store,
      disconnect: (partition) => link.disconnect(partition),
      reconnect: () => {
        clock.resume();
        link.reconnect();
      },
    };
  }

  /** Advances time only while no store call is pending, so database I/O takes no virtual time. */
  until(condition: () => boolean | Promise<boolean>): Promise<void> {
    const holds = async (): Promise<boolean> => {
      while (this.#calls.size > 0) await Promise.allSettled(this.#calls);
      return condition();
    };
    return this.clock.advanceUntil(holds, { stepMs: 500, maxMs: LIMIT_MS });
  }

  async close(...workers: readonly Worker[]): Promise<void> {
    for (const { runtime } of workers) await this.#awaited(runtime.close());
  }

  #job(worker: string, stepMs: number, clock: Clock) {
    return defineWorkflow({
      name: JOB.name,
      version: 1,
      input: z.null(),
      run: async (flow) => {
        const by = await flow.step('long', () => {
          this.effects.push(`${worker} begins`);
          return new Promise<string>((resolve) => {
            clock.setTimer(stepMs, () => {
              this.effects.push(`${worker} ends`);
              resolve(worker);
            });
          });
        });
        await flow.step('after', () => void this.effects.push(`after ${by} by ${worker}`));
        return by;
      },
    });
  }

  #watched(worker: string, store: WorkflowStore, link: StoreLink): WorkflowStore {
    return new Proxy(store, {
      get: (target, method) => {
        const value: unknown = Reflect.get(target, method);
        if (typeof value !== 'function') return value;
        const call = value as (...args: unknown[]) => Promise<unknown>;
        return (...args: unknown[]) =>
          link.send(method === 'write', () =>
            this.#counted(this.#seen(worker, method, args, () => call.apply(target, args))),
          );
      },
    });
  }

  async #counted<T>(call: Promise<T>): Promise<T> {
    this.#calls.add(call);
    try {
      return await call;
    } finally {
      this.#calls.delete(call);
    }
  }

  async #seen(
    worker: string,
    method: string | symbol,
    args: unknown[],
    call: () => Promise<unknown>,
  ): Promise<unknown> {
    if (method === 'write') {
      const { epoch } = args[1] as WorkflowWrite;
      const about = { worker, epoch, newestEpoch: this.#newestEpoch };
      return call().then(
        (answer) => (this.writes.push({ ...about, isAccepted: true }), answer),
        (error: unknown) => {
          this.writes.push({ ...about, isAccepted: false });
          throw error;
        },
      );
    }
    const answer = await call();
    if (method === 'acquire') this.#newestEpoch = Math.max(this.#newestEpoch, epochOf(answer));
    return answer;
  }

  async #awaited<T>(work: Promise<T>): Promise<T> {
    const state = { isDone: false };
    const watched = work.finally(() => (state.isDone = true));
    watched.catch(() => undefined);
    await this.until(() => state.isDone);
    return watched;
  }
}

/** The network link between a worker and the store. */
class StoreLink {
  readonly #freeze: () => void;
  readonly #beforeWrite: () => Promise<void>;
  #hasWritten = false;
  #partition: Partition | undefined;
  #isHeld = false;
  readonly #held: (() => void)[] = [];

  constructor(freeze: () => void, beforeWrite: () => Promise<void>) {
    this.#freeze = freeze;
    this.#beforeWrite = beforeWrite;
  }

  disconnect(partition: Partition): void {
    this.#partition = partition;
  }

  reconnect(): void {
    this.#partition = undefined;
    this.#isHeld = false;
    for (const arrive of this.#held.splice(0)) arrive();
  }

  async send<T>(isWrite: boolean, call: () => Promise<T>): Promise<T> {
    if (this.#partition === 'fails') throw new Error('the network is down, for a test');
    if (this.#partition !== undefined && isWrite) {
      this.#isHeld = true;
      if (this.#partition === 'stands') this.#freeze();
    }
    if (isWrite && !this.#hasWritten) {
      this.#hasWritten = true;
      await this.#beforeWrite();
    }
    if (this.#isHeld) await new Promise<void>((resolve) => this.#held.push(resolve));
    return call();
  }
}

function epochOf(acquired: unknown): number {
  return (acquired as (WorkflowKey & { readonly epoch: number }) | undefined)?.epoch ?? 0;
}

function withClock(transport: EmbeddedTransport, clock: Clock): EmbeddedTransport {
  return new Proxy(transport, {
    get: (target, name) => {
      if (name === 'clock') return clock;
      const value: unknown = Reflect.get(target, name);
      return typeof value === 'function' ? (value as () => unknown).bind(target) : value;
    },
  });
}
