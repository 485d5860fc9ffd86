// A transport with simulated transactions. A test scripts the result of each call, and every call is recorded. A commit
// applies its operations to the embedded broker within one turn of the event loop.
import {
  TransportError,
  formatMessageId,
  type ErrorCode,
  type MessageId,
  type Publisher,
  type Subscription,
  type Transport,
} from '../../../src/index.js';
import type { InTransaction, Transaction } from '../../../src/ports/transaction.js';
import { overrideSubscription } from '../../../src/testing/faults/override-subscription.js';
import { transportWith } from './transport-with.js';

/** Intercepts a call. `run` performs the real operation. */
export type Interceptor = (run: () => Promise<void>) => Promise<void>;
type Step = 'begin' | 'publish' | 'acknowledge' | 'commit' | 'abort' | 'redeliver';

/** The call fails without taking effect, but the error does not tell the caller that. */
export const fails =
  (code: ErrorCode = 'CONNECTION_LOST', retriable = true): Interceptor =>
  () =>
    Promise.reject(new TransportError(code, `${code} on purpose`, { retriable }));

/** The call fails with an error that says it was never sent. */
export const notSent =
  (code: ErrorCode = 'CONNECTION_LOST', retriable = true): Interceptor =>
  () =>
    Promise.reject(new TransportError(code, `${code} on purpose`, { retriable, sent: false }));

/** The call takes effect, but its response is lost. */
export const answerLost =
  (code: ErrorCode = 'CONNECTION_LOST', retriable = true): Interceptor =>
  (run) =>
    run().then(() => fails(code, retriable)(run));

export const hangs: Interceptor = () => new Promise(() => undefined);

export class ScriptedTransactions {
  /** The calls in order, such as `t1 begin`, `t1 publish out` or `redeliver 1:0:-1`. */
  readonly asked: string[] = [];
  /** The behaviour of the next calls of each kind, in order. An undefined entry lets its call run normally. */
  readonly script: Partial<Record<Step, (Interceptor | undefined)[]>> = {};
  readonly transport: Transport;
  /** The timeout of the latest transaction. */
  timeoutMs: number | undefined;
  readonly #open = new Set<SimulatedTransaction>();
  /** Transaction 0 is the runtime's startup check that the broker supports transactions. */
  #begun = -1;
  readonly #scriptsStart: boolean;

  /** @param scriptsStart whether the startup check is also scripted and recorded */
  constructor(inner: Transport, { scriptsStart = false }: { readonly scriptsStart?: boolean } = {}) {
    this.#scriptsStart = scriptsStart;
    this.transport = transportWith(inner, {
      name: 'scripted',
      capabilities: new Set([...inner.capabilities, 'transactions']),
      subscribe: async (spec) => this.#subscription(await inner.subscribe(spec), spec.type),
      publisher: async (topic, options) => this.#publisher(await inner.publisher(topic, options)),
      newTransaction: async (options) => {
        this.timeoutMs = options?.timeoutMs;
        const transaction = new SimulatedTransaction(`t${++this.#begun}`, (step, name, run) =>
          this.#intercept(step, name, run),
        );
        transaction.onEnd = () => this.#open.delete(transaction);
        await this.#intercept('begin', `${transaction.name} begin`, async () => void this.#open.add(transaction));
        return transaction;
      },
    });
  }

  /** The names of the transactions that were neither committed nor aborted. */
  get open(): readonly string[] {
    return [...this.#open].map(({ name }) => name);
  }

  /** Aborts all open transactions on the broker's side, bypassing the script. */
  abortByBroker(): void {
    // Redelivery fails if the consumer has already closed.
    for (const transaction of this.#open) transaction.abortNow().catch(() => undefined);
  }

  async #intercept(step: Step, asked: string, run: () => Promise<void>): Promise<void> {
    if (asked.startsWith('t0 ') && !this.#scriptsStart) return run();
    this.asked.push(asked);
    const intercept = this.script[step]?.shift();
    await (intercept === undefined ? run() : intercept(run));
  }

  #publisher(inner: Publisher): Publisher {
    const local = inner.topic.slice(inner.topic.lastIndexOf('/') + 1);
    return {
      topic: inner.topic,
      nextSequenceId: () => inner.nextSequenceId(),
      publish: async (message, sequenceId, where) => {
        const within = transactionOf(where);
        let id: MessageId | undefined;
        await this.#intercept('publish', `${nameOf(within)}publish ${local}`, async () => {
          if (within === undefined) return void (id = await inner.publish(message, sequenceId));
          within.checkOpen();
          within.work.push(() => inner.publish(message, inner.nextSequenceId()));
          id = {
            ledgerId: 0,
            entryId: within.work.length,
            partition: -1,
            batchIndex: -1,
            batchSize: 0,
            topic: inner.topic,
          };
        });
        return id as MessageId;
      },
      close: () => inner.close(),
    };
  }

  #subscription(inner: Subscription, type: string): Subscription {
    const isSingle = type === 'exclusive' || type === 'failover';
    const committed = new Set<string>();
    const isPending = (id: MessageId): boolean => [...this.#open].some(({ pending }) => pending.has(textOf(id)));
    return overrideSubscription(inner, {
      acknowledge: (ids, where) => {
        const within = transactionOf(where);
        return this.#intercept('acknowledge', `${nameOf(within)}acknowledge ${ids.map(textOf).join()}`, async () => {
          if (within === undefined) return inner.acknowledge(ids);
          within.checkOpen();
          if (ids.some((id) => isPending(id) || committed.has(textOf(id)))) {
            throw new TransportError('TRANSACTION_CONFLICT', 'in another one', { retriable: false });
          }
          for (const id of ids) within.pending.add(textOf(id));
          within.work.push(() => {
            for (const id of ids) committed.add(textOf(id));
            return inner.acknowledge(ids);
          });
          // After an abort, Exclusive and Failover consumers must request redelivery themselves (T-17).
          if (!isSingle) within.undo.push(() => inner.redeliver(ids));
        });
      },
      redeliver: (ids) =>
        this.#intercept('redeliver', `redeliver ${ids.map(textOf).join()}`, () =>
          inner.redeliver(ids.filter((id) => !isPending(id))),
        ),
    });
  }
}

class SimulatedTransaction implements Transaction {
  readonly id = { mostBits: 0n, leastBits: 0n };
  readonly name: string;
  readonly pending = new Set<string>();
  readonly work: (() => Promise<unknown>)[] = [];
  readonly undo: (() => Promise<unknown>)[] = [];
  onEnd: () => void = () => undefined;
  readonly #intercept: (step: 'commit' | 'abort', asked: string, run: () => Promise<void>) => Promise<void>;
  #state: 'open' | 'committed' | 'aborted' = 'open';

  constructor(
    name: string,
    intercept: (step: 'commit' | 'abort', asked: string, run: () => Promise<void>) => Promise<void>,
  ) {
    this.name = name;
    this.#intercept = intercept;
  }

  /** Always `open`, as for a client that received no response. The script decides the result of each call. */
  get state(): Transaction['state'] {
    return 'open';
  }

  checkOpen(): void {
    if (this.#state !== 'open') {
      throw new TransportError('TRANSACTION_ENDED', `its state is ${this.#state}`, { retriable: false });
    }
  }

  commit(): Promise<void> {
    return this.#intercept('commit', `${this.name} commit`, () => this.#end('committed', this.work));
  }

  abort(): Promise<void> {
    return this.#intercept('abort', `${this.name} abort`, () => this.#end('aborted', this.undo));
  }

  abortNow(): Promise<void> {
    return this.#end('aborted', this.undo);
  }

  async #end(state: 'committed' | 'aborted', parts: readonly (() => Promise<unknown>)[]): Promise<void> {
    this.checkOpen();
    this.#state = state;
    this.onEnd();
    await Promise.all(parts.map((part) => part()));
  }
}

function transactionOf(where: InTransaction | undefined): SimulatedTransaction | undefined {
  return where?.transaction as SimulatedTransaction | undefined;
}

function nameOf(transaction: SimulatedTransaction | undefined): string {
  return transaction === undefined ? '' : `${transaction.name} `;
}

function textOf(id: MessageId): string {
  return formatMessageId(id);
}
