// A worker whose handler, plugin, stores and transport have the delays and faults of a scenario.
import { z } from 'zod';
import { embedded, type EmbeddedBroker } from '../../../../src/embedded.js';
import {
  Runtime,
  TransportError,
  days,
  defer,
  defineHandler,
  dependencyDown,
  fixedBackoff,
  idempotent,
  poison,
  retry,
  success,
  topic,
  type AttemptStore,
  type Delivery,
  type IdempotencyStore,
  type Outcome,
  type Plugin,
  type Subscription,
  type Transport,
} from '../../../../src/index.js';
import { sleep } from '../../../../src/core/base/async/waits.js';
import { AttemptMemory, memoryAttemptStore, type FakeClock } from '../../../../src/testing.js';
import { overrideSubscription } from '../../../../src/testing/faults/override-subscription.js';
import { transportWith } from '../../../support/fakes/transport-with.js';
import type { Feature, Scenario } from './scenario.js';
import { pairedWith } from '../../../support/outcome-of-each.js';

/** The state that outlives a worker. */
export interface Surroundings {
  readonly scenario: Scenario;
  readonly clock: FakeClock;
  readonly broker: EmbeddedBroker;
  readonly keys: IdempotencyStore;
  readonly handled: number[];
  readonly violations: string[];
  readonly counts: Map<string, number>;
  note(event: string): void;
  isDuring(fault: Feature): boolean;
}

const DELAYS_MS = [0, 1, 4, 15, 50, 120];
const lost = () => new TransportError('CONNECTION_LOST', 'unreachable', { retriable: true });

export class Worker {
  runtime: Runtime | undefined;
  readonly #subscriptions: Subscription[] = [];
  readonly #busyQueues = new Set<string>();
  readonly #lastCallByLine = new Map<string, Promise<unknown>>();
  #hasCrashed = false;

  constructor(
    readonly world: Surroundings,
    readonly attempts = new AttemptMemory(),
  ) {}

  async start(): Promise<this> {
    const { scenario, violations } = this.world;
    const ignore = () => undefined;
    const error = (text: string) => {
      if (text.startsWith('internal')) violations.push(text);
    };
    this.runtime = await Runtime.start({
      transport: this.#transport(),
      clock: this.world.clock,
      handlers: [this.#handler()],
      plugins: [this.#plugin()],
      attemptStore: this.#when('attemptStore', this.#attemptStore()),
      random: () => scenario.draw(`random ${this.#count('random')}`),
      logger: { debug: ignore, info: ignore, warn: ignore, error },
    });
    return this;
  }

  /** Its transactions stay open. */
  crash(): void {
    this.#hasCrashed = true;
    this.attempts.processDied();
    for (const subscription of this.#subscriptions) void subscription.close();
  }

  #when<T>(feature: Feature, value: T): T | undefined {
    return this.world.scenario.has(feature) ? value : undefined;
  }

  #count(name: string): number {
    const count = (this.world.counts.get(name) ?? 0) + 1;
    this.world.counts.set(name, count);
    return count;
  }

  /** Never ends after a crash. */
  async #delay(feature: Feature): Promise<undefined> {
    const { scenario, clock } = this.world;
    const delayMs = scenario.has(feature)
      ? DELAYS_MS[Math.floor(scenario.draw(`${feature} ${this.#count(feature)}`) * DELAYS_MS.length)]!
      : 0;
    if (delayMs > 0) await sleep(clock, delayMs);
    if (this.#hasCrashed) await new Promise(() => undefined);
  }

  /** Calls on one line keep their order, as on a connection. */
  async #inLine<T>(feature: Feature, line: string, call: () => T | Promise<T>): Promise<T> {
    const turn = Promise.all([this.#lastCallByLine.get(line), this.#delay(feature)]);
    this.#lastCallByLine.set(line, turn);
    await turn;
    return call();
  }

  #schema(delay: Feature, isValid: (n: number) => boolean) {
    return z
      .number()
      .refine((n) => (this.world.scenario.has(delay) ? this.#delay(delay).then(() => isValid(n)) : isValid(n)));
  }

  #handler() {
    const { scenario, keys } = this.world;
    const out = topic('out', {
      payload: this.#schema('outputSchema', () => true),
      producer: this.#when('batchedOutput', { batching: true }),
    });
    const forward = (n: number) =>
      success(...scenario.outputsOf(n).map((value) => out.message(value, { key: scenario.keyOf(n) })));
    const store: IdempotencyStore = {
      name: 'keys',
      claim: (...args) => this.#inLine('idempotent', args[0], () => keys.claim(...args)),
      renew: (...args) => this.#inLine('idempotent', args[0], () => keys.renew(...args)),
      record: (...args) => this.#inLine('idempotent', args[0], () => keys.record(...args)),
      release: (...args) => this.#inLine('idempotent', args[0], () => keys.release(...args)),
    };
    const options = {
      ...scenario.mode,
      name: 'forward',
      subscription: 's',
      source: topic('in', { payload: this.#schema('schema', (n) => !scenario.strikes('undecodable', n)) }),
      consumer: { consumerName: `worker-${this.#count('worker')}` },
      concurrency: this.#when('concurrent', 3) ?? 1,
      redelivery: { backoff: fixedBackoff(40) },
      transactional: this.#when('transactional', { group: scenario.has('group') }),
      idempotent: this.#when(
        'idempotent',
        idempotent({ key: ({ originId }) => originId, scope: 'once', store, ttlMs: days(1) }),
      ),
      timeoutMs: this.#when('timeout', 4_000),
      fairness: this.#when('fairness', { ratePerSecond: 8 }),
      deliveryPause: this.#when('breaker', { windowSize: 4, failureRatio: 0.5 }),
    };
    if (!scenario.has('batch')) {
      return defineHandler({ ...options, handle: async (delivery) => (await this.#handle([delivery], forward))[0]! });
    }
    const batch = { maxMessages: 5, maxWaitMs: 25, maxMessagesPerKey: this.#when('manyPerKey', 4) };
    return defineHandler({
      ...options,
      batch,
      handle: async (all) => pairedWith(all, await this.#handle(all, forward)),
    });
  }

  async #handle(deliveries: readonly Delivery<number>[], forward: (n: number) => Outcome): Promise<Outcome[]> {
    // The timers of a crashed worker still fire here, which those of a dead process cannot.
    if (this.#hasCrashed) await new Promise(() => undefined);
    const { scenario, violations, handled } = this.world;
    const inputs = deliveries.map(({ payload }) => payload);
    const queues = inputs.map((n) => scenario.queueOf(n));
    this.world.note(`call ${inputs.map((n) => `${n}${scenario.keyOf(n)}`).join(' ')}`);
    if (queues.some((queue) => this.#busyQueues.has(queue))) violations.push(`overlap: ${inputs.join()}`);
    for (const { payload: n, attempt } of deliveries) {
      if (attempt > 1 && !(['retry', 'throw', 'poison'] as const).some((fault) => scenario.strikes(fault, n))) {
        violations.push(`attempt: ${n} has not failed`);
      }
    }
    for (const queue of queues) this.#busyQueues.add(queue);
    await this.#delay('handler');
    for (const queue of queues) this.#busyQueues.delete(queue);

    const fails = (fault: Feature, n: number) => scenario.strikes(fault, n) && this.#count(`${fault} ${n}`) <= 2;
    if (this.world.isDuring('dependencyDown')) return inputs.map(() => dependencyDown('database'));
    if (inputs.some((n) => fails('throw', n))) throw new Error('bad row');
    const failureByQueue = new Map<string, Outcome>();
    return inputs.map((n) => {
      const queue = scenario.queueOf(n);
      if (failureByQueue.has(queue) || fails('retry', n)) failureByQueue.set(queue, retry());
      else if (fails('defer', n)) failureByQueue.set(queue, defer(60));
      else if (scenario.strikes('poison', n)) return poison('bad row');
      else handled.push(n);
      return failureByQueue.get(queue) ?? forward(n);
    });
  }

  #plugin(): Plugin {
    const { scenario } = this.world;
    return {
      name: 'delays',
      ...(scenario.has('onReceive') && { onReceive: () => this.#delay('onReceive') }),
      ...(scenario.has('aroundPublish') && {
        aroundPublish: (request, next) => this.#delay('aroundPublish').then(() => next(request)),
      }),
      ...((scenario.has('beforeNext') || scenario.has('afterNext')) && {
        aroundHandler: (_, next) =>
          this.#delay('beforeNext')
            .then(next)
            .then((outcome) => this.#delay('afterNext').then(() => outcome)),
      }),
    };
  }

  #attemptStore(): AttemptStore {
    const store: AttemptStore = memoryAttemptStore({ memory: this.attempts });
    const find = store.find.bind(store);
    const begin = store.begin.bind(store);
    store.find = (key) => this.#inLine('attemptStore', key, () => find(key));
    store.begin = (key, start) => this.#inLine('attemptStore', key, () => begin(key, start));
    return store;
  }

  #transport(): Transport {
    const { broker, scenario, counts } = this.world;
    const inner = embedded({ broker });
    return transportWith(inner, {
      publisher: async (...args) => {
        const publisher = await inner.publisher(...args);
        const publish = publisher.publish.bind(publisher);
        publisher.publish = (...sent) =>
          this.#inLine('network', 'broker', () =>
            this.world.isDuring('outputOutage') ? Promise.reject(lost()) : publish(...sent),
          );
        return publisher;
      },
      subscribe: async (spec) => {
        const subscription = await inner.subscribe(spec);
        this.#subscriptions.push(subscription);
        return overrideSubscription(subscription, {
          acknowledge: async (ids, where) => {
            const unloads = counts.get('unload');
            this.world.note(
              `acknowledge ${ids.map(({ entryId, batchIndex }) => `${entryId}:${batchIndex}`).join(' ')}`,
            );
            await subscription.acknowledge(ids, where);
            await this.#inLine('network', 'broker', () =>
              counts.get('unload') === unloads ? undefined : Promise.reject(lost()),
            );
          },
        });
      },
      newTransaction: async (options) => {
        if (this.runtime !== undefined) await this.#delay('network');
        const transaction = await inner.newTransaction(options);
        const commit = transaction.commit.bind(transaction);
        transaction.commit = async () => {
          await this.#delay('network');
          const count = this.#count('commit');
          const aborts = scenario.strikes('abort', count);
          this.world.note(aborts ? 'abort' : 'commit');
          await (aborts ? transaction.abort() : commit());
          if (scenario.has('unknownCommit') && scenario.draw(`unknown ${count}`) < (aborts ? 0.5 : 0.1)) {
            this.world.note('result unknown');
            Object.defineProperty(transaction, 'state', { value: 'open' });
            throw new TransportError('TRANSACTION_OUTCOME_UNKNOWN', 'no answer', { retriable: false });
          }
          if (aborts) {
            throw new TransportError('TRANSACTION_ABORTED', 'the transaction timed out', { retriable: false });
          }
        };
        return transaction;
      },
    });
  }
}
