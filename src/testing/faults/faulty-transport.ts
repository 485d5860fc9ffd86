// A transport wrapper that fails the nth broker call. Repeating a scenario for each n tests every failure point.
import { describeUnsupportedOptions } from '../../handlers/base/client-options.js';
import { TransportError } from '../../core/base/errors.js';
import type { Clock } from '../../ports/clock.js';
import type { InTransaction, Transaction, TransactionOptions } from '../../ports/transaction.js';
import type { Publisher, PublisherRequest, Subscription, Transport, TransportObserver } from '../../ports/transport.js';
import { interceptMethods } from './intercept-methods.js';
import { overrideSubscription } from './override-subscription.js';
import type { SchemaInfo } from '../../core/message/schemas/schema-info.js';

/**
 * How the call fails:
 * - `throws`: fails immediately with no effect. The error says that nothing was sent.
 * - `rejects-late`: fails after 5 s with no effect.
 * - `answer-lost`: takes effect but reports an error.
 * - `hangs`: never settles and has no effect.
 * - `hangs-done`: takes effect but never settles.
 * - `process-gone`: has no effect and calls `onGone`, where the test simulates a crash.
 * - `process-gone-done`: takes effect, then calls `onGone`.
 */
export type Fault =
  | 'throws'
  | 'rejects-late'
  | 'answer-lost'
  | 'hangs'
  | 'hangs-done'
  | 'process-gone'
  | 'process-gone-done';
export const FAULTS: readonly Fault[] = [
  'throws',
  'rejects-late',
  'answer-lost',
  'hangs',
  'hangs-done',
  'process-gone',
  'process-gone-done',
];

/** The broker and store calls that are counted and can be made to fail. */
export type CountedCall =
  | 'publisher'
  | 'publish'
  | 'acknowledge'
  | 'redeliver'
  | 'begin'
  | 'commit'
  | 'abort'
  | 'store';

export interface FaultPlan {
  /** The 1-based number of the call that fails, or 0 for none. */
  readonly at: number;
  /**
   * What the caller sees: an error (`throws`, `rejects-late` after 5 s), no response (`hangs`) or a crash (`process-gone`).
   * With `answer-lost`, `hangs-done` and `process-gone-done`, the broker has executed the call.
   */
  readonly fault: Fault;
  readonly clock: Clock;
  /** Called before each counted call. */
  readonly onCall?: ((call: CountedCall) => void) | undefined;
  /** Called when the process should crash. */
  readonly onGone?: (() => void) | undefined;
}

const LATE_REJECTION_DELAY_MS = 5_000;

export class FaultyTransport implements Transport {
  readonly schemaOf?: NonNullable<Transport['schemaOf']>;
  /** @internal */
  readonly reader?: NonNullable<Transport['reader']>;
  /** @internal */
  readonly readerTransport: Transport | undefined;
  readonly #inner: Transport;
  readonly #plan: FaultPlan;
  #counted = 0;
  #hit: CountedCall | undefined;
  #crashed = false;

  constructor(inner: Transport, plan: FaultPlan) {
    this.#inner = inner;
    if (inner.schemaOf !== undefined) this.schemaOf = inner.schemaOf.bind(inner);
    if (inner.reader !== undefined) this.reader = inner.reader.bind(inner);
    this.readerTransport = inner.readerTransport;
    this.#plan = plan;
  }

  get name(): string {
    return `faulty ${this.#inner.name}`;
  }
  get capabilities(): Transport['capabilities'] {
    return this.#inner.capabilities;
  }
  get clock(): Clock {
    return this.#plan.clock;
  }
  get maxMessageBytes(): number {
    return this.#inner.maxMessageBytes;
  }

  supportsSchema(schema: SchemaInfo): boolean {
    return this.#inner.supportsSchema?.(schema) === true;
  }

  /** The number of calls counted so far. */
  get counted(): number {
    return this.#counted;
  }

  /** The call that failed, or undefined if it was never reached. */
  get hit(): CountedCall | undefined {
    return this.#hit;
  }

  unsupportedOptions(options: Parameters<typeof describeUnsupportedOptions>[1]): readonly string[] {
    return describeUnsupportedOptions(this.#inner, options);
  }

  async subscribe(spec: Parameters<Transport['subscribe']>[0]): Promise<Subscription> {
    const inner = await this.#inner.subscribe(spec);
    return overrideSubscription(inner, {
      acknowledge: (ids, where) =>
        this.#runOrInjectFault('acknowledge', () => inner.acknowledge(ids, unwrapTransaction(where))),
      acknowledgeCumulative: (id, where) =>
        this.#runOrInjectFault('acknowledge', () => inner.acknowledgeCumulative(id, unwrapTransaction(where))),
      redeliver: (ids) => this.#runOrInjectFault('redeliver', () => inner.redeliver(ids)),
      // This call has no response that could fail. It is dropped after a crash.
      ...(inner.negativeAcknowledgeOrdered !== undefined && {
        negativeAcknowledgeOrdered: (nacked, returned) => {
          if (!this.#crashed) inner.negativeAcknowledgeOrdered?.(nacked, returned);
        },
      }),
    });
  }

  async publisher(topic: string, options?: PublisherRequest): Promise<Publisher> {
    const open = (): Promise<Publisher> => this.#inner.publisher(topic, options);
    // If the confirmation is lost, the connection closes and frees the name.
    const inner = await this.#runOrInjectFault('publisher', open, (lostOne) => void lostOne.close());
    return {
      topic: inner.topic,
      nextSequenceId: () => inner.nextSequenceId(),
      publish: (message, sequenceId, where) =>
        this.#runOrInjectFault('publish', () => inner.publish(message, sequenceId, unwrapTransaction(where))),
      close: () => inner.close(),
    };
  }

  async newTransaction(options?: TransactionOptions): Promise<Transaction> {
    const begin = this.#inner.newTransaction?.bind(this.#inner);
    if (begin === undefined) throw new Error(`${this.#inner.name} does not support transactions`);
    const inner = await this.#runOrInjectFault('begin', () => begin(options));
    return new FaultyTransaction(inner, (call, run) => this.#runOrInjectFault(call, run));
  }

  observe(observer: TransportObserver): void {
    this.#inner.observe?.(observer);
  }

  destroy(): void {
    this.#inner.destroy?.();
  }

  close(): Promise<void> {
    return this.#inner.close();
  }

  /** Wraps `store` so that calls to these methods are counted and fail like broker calls. */
  store<S extends object>(store: S, methods: readonly (keyof S)[]): S {
    return interceptMethods(store, (method, call) =>
      methods.includes(method as keyof S) ? this.#runOrInjectFault('store', async () => call()) : call(),
    );
  }

  /** @param forget Cleans up a result that the caller never receives. */
  #runOrInjectFault<T>(call: CountedCall, run: () => Promise<T>, forget?: (done: T) => void): Promise<T> {
    // Calls from a crashed process have no effect.
    if (this.#crashed) return new Promise(() => undefined);
    this.#counted += 1;
    this.#plan.onCall?.(call);
    if (this.#counted !== this.#plan.at) return run();
    this.#hit = call;
    return this.#injectFault(run, forget);
  }

  #crash(): void {
    this.#crashed = true;
    this.#plan.onGone?.();
  }

  #injectFault<T>(run: () => Promise<T>, forget: (done: T) => void = () => undefined): Promise<T> {
    const never = new Promise<T>(() => undefined);
    switch (this.#plan.fault) {
      case 'throws':
        throw connectionLostError({ sent: false });
      case 'rejects-late':
        return new Promise((_, reject) =>
          this.#plan.clock.setTimer(LATE_REJECTION_DELAY_MS, () => reject(connectionLostError())),
        );
      case 'answer-lost':
        return run().then((done) => {
          forget(done);
          throw connectionLostError();
        });
      case 'hangs':
        return never;
      case 'hangs-done':
        return run().then((done) => {
          forget(done);
          return never;
        });
      case 'process-gone':
        this.#crash();
        return never;
      case 'process-gone-done':
        return run().then(() => {
          this.#crash();
          return never;
        });
    }
  }
}

/** Keeps the inner transaction, because a transport accepts only transactions that it created. */
class FaultyTransaction implements Transaction {
  readonly inner: Transaction;
  readonly #runOrInjectFault: (call: 'commit' | 'abort', run: () => Promise<void>) => Promise<void>;

  constructor(inner: Transaction, call: (call: 'commit' | 'abort', run: () => Promise<void>) => Promise<void>) {
    this.inner = inner;
    this.#runOrInjectFault = call;
  }

  get id(): Transaction['id'] {
    return this.inner.id;
  }
  get state(): Transaction['state'] {
    return this.inner.state;
  }

  commit(): Promise<void> {
    return this.#runOrInjectFault('commit', () => this.inner.commit());
  }

  abort(): Promise<void> {
    return this.#runOrInjectFault('abort', () => this.inner.abort());
  }
}

function unwrapTransaction(where: InTransaction | undefined): InTransaction | undefined {
  return where?.transaction instanceof FaultyTransaction ? { transaction: where.transaction.inner } : where;
}

function connectionLostError({ sent }: { readonly sent: boolean } = { sent: true }): TransportError {
  return new TransportError('CONNECTION_LOST', 'simulated connection loss', { retriable: true, sent });
}
