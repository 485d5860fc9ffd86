// The transactional inbox. Commits a handler's database writes, outbox messages and deduplication record in one
// transaction. A duplicate finds the record and is only acknowledged.
import { PulseworkError, describeValue, toError, isError } from '../../core/base/errors.js';
import { checkOptions, option, type OptionTable } from '../../core/base/option-table.js';
import { OptionChecker, seconds } from '../../core/base/options.js';
import type { Delivery } from '../../core/handler/delivery.js';
import type { PayloadOf } from '../../core/handler/handler-definition.js';
import { isTopic, type Topic } from '../../core/message/topic.js';
import {
  defer,
  isOutcome,
  outcomeProblem,
  retry,
  type Outcome,
  type Skip,
  type Success,
} from '../../core/outcome/outcome.js';
import { fromRecordedOutcome, toRecordedOutcome, type RecordedOutcome } from '../../core/formats/recorded-outcome.js';
import type { EffectAnswer, EffectStore, EffectTransaction } from '../../ports/effect-store.js';
import { runWithTx } from '../../system/transaction-run.js';
import {
  brokerMessageKey,
  buildIdempotencyKey,
  keyOfReusedId,
  scopeOption,
  type IdempotencyKey,
  type IdempotencyScope,
  type RecordedKeys,
} from './idempotency-key.js';
import { isRecordOfOtherMessage, timesToRecord } from './reused-ids.js';
import { outcomeForOtherWork, workIdentityOf } from './same-work.js';
import { outcomeForStoreFailure, type IdempotentRunContext } from './idempotent.js';
import { setTransactionContext, clearTransactionContext } from './transaction-context.js';
import { outputIdPrefixOf } from '../base/output-ids.js';
import { reportSuppressed } from '../base/replay-marks.js';

export interface EffectsOptions<Tx extends object, P = unknown> {
  /** The handler's database: `postgresEffects({ pool })` or `sqliteEffects({ path, driver })`. */
  readonly store: EffectStore<Tx>;
  /**
   * How long a processed key is remembered, in milliseconds. A later duplicate is processed again, so this must exceed
   * the longest delay, including manual replay of dead letters.
   */
  readonly ttlMs: number;
  /**
   * Returns the idempotency key, 1 to 1,024 characters. Use an id from the payload that identifies one event, because a
   * producer can publish a message twice. For messages without one, pass `brokerMessageKey`.
   */
  readonly key: (delivery: Delivery<P>) => string;
  /**
   * The namespace of the keys: a fixed string that no other handler or service uses. A new scope starts without records.
   * With routes, `{ perEventType: name }` gives each event type its own keys. A message becomes a dead letter if another
   * event type, handler or service has used its key.
   */
  readonly scope: IdempotencyScope;
}

/** How long to wait for another run with the same key. Afterwards the message waits without a connection. */
const KEY_LOCK_TIMEOUT_MS = seconds(5);
/** Delay before checking the result of an unconfirmed commit. */
const UNCONFIRMED_COMMIT_RETRY_MS = seconds(1);
const UNREADABLE_OUTCOME_RETRY_MS = 60_000;

/** The fields of a record that do not depend on the outcome. */
type RecordedFacts = Omit<RecordedOutcome, 'version' | 'kind'>;

type TopicSource = Topic<never> | readonly Topic<never>[];

/**
 * Creates a transactional inbox, which applies a handler's database writes once per message. Pass it as the handler's
 * `effects` option. `source` sets the payload type for `key`.
 * @throws ConfigurationError listing every invalid option.
 * @example
 * const store = postgresEffects({ pool });
 * const inbox = effects(orders, { key: ({ payload }) => payload.id, scope: 'orders', store, ttlMs: days(7) });
 * // In a handler with `effects: inbox`:
 * await inbox.transaction(delivery).query('INSERT INTO orders (id) VALUES ($1)', [delivery.payload.id]);
 */
export function effects<const S extends TopicSource, Tx extends object>(
  source: S,
  options: EffectsOptions<Tx, PayloadOf<S>>,
): Effects<Tx, PayloadOf<S>>;
/** Creates a transactional inbox for a handler with any source. */
export function effects<Tx extends object, P = unknown>(options: EffectsOptions<Tx, P>): Effects<Tx, P>;
export function effects<Tx extends object, P>(
  first: TopicSource | EffectsOptions<Tx, P>,
  second?: EffectsOptions<Tx, P>,
): Effects<Tx, P> {
  const source = isTopic(first) ? [first] : Array.isArray(first) ? (first as readonly Topic<never>[]) : undefined;
  const options = (source === undefined ? first : second) as EffectsOptions<Tx, P>;
  const check = new OptionChecker('effects');
  if (check.object('options', options, '{ key, scope, store, ttlMs }')) checkOptions(EFFECTS_OPTIONS, options, check);
  check.throwIfAny();
  return new Effects(
    options,
    source?.map(({ name }) => name),
  );
}

const EFFECTS_OPTIONS = {
  store: option.methods(['open', 'begin'], 'e.g. postgresEffects()', {
    required: 'postgresEffects() or sqliteEffects()',
  }),
  ttlMs: option.durationMs({ minMs: 1, required: 'a duration in milliseconds' }),
  key: option.function({
    required:
      'a function that returns the id of the event; if the handler was deployed without one, or its messages have no id, set key: brokerMessageKey',
  }),
  scope: scopeOption,
} satisfies OptionTable<EffectsOptions<object>>;

/** A transactional inbox created by `effects()`. Handlers can share it. */
export class Effects<Tx extends object = object, P = unknown> {
  /** The topics that `key` supports. Undefined means any topic. */
  readonly topics: readonly string[] | undefined;
  readonly #options: EffectsOptions<Tx, P>;
  readonly #lockedKeyByStallReporter: WeakMap<object, string> = new WeakMap();
  #transactionByRun = new WeakMap<object, Tx>();

  constructor(options: EffectsOptions<Tx, P>, topics?: readonly string[]) {
    this.#options = options;
    this.topics = topics;
  }

  /** The runtime opens this store at startup. */
  get store(): Pick<EffectStore<Tx>, 'name' | 'open' | 'purgeExpired' | 'rewriteOutcomes'> {
    return this.#options.store;
  }

  /** @internal */
  get scope(): IdempotencyScope {
    return this.#options.scope;
  }

  /** Whether a duplicate is recognised by its message id, which belongs to one cluster. @internal */
  get usesMessageIds(): boolean {
    return this.#options.key === brokerMessageKey;
  }

  /** @internal */
  get recordedKeys(): RecordedKeys<P> {
    const { store, ttlMs } = this.#options;
    return { store, ttlMs, keyOf: (delivery) => this.#idempotencyKeyOf(delivery).stored };
  }

  /** @internal */
  withStore(wrap: (store: EffectStore<Tx>) => EffectStore<Tx>): Effects<Tx, P> {
    const copy = new Effects({ ...this.#options, store: wrap(this.#options.store) }, this.topics);
    // The handler calls `transaction` on the original.
    copy.#transactionByRun = this.#transactionByRun;
    return copy;
  }

  /**
   * Returns the delivery's database transaction. Use it for writes and `outbox.add(tx, ...)`. Await every statement,
   * and do not keep it for later messages.
   * @throws PulseworkError ILLEGAL_STATE outside the handler run.
   */
  transaction(delivery: Delivery<P>): Tx {
    const tx = this.#transactionByRun.get(delivery);
    if (tx !== undefined) return tx;
    throw new PulseworkError(
      'ILLEGAL_STATE',
      'effects: there is no transaction for this delivery; call transaction(delivery) inside the handler that uses these effects',
    );
  }

  /**
   * Called by the runtime. Runs `next` in a transaction, or returns the recorded outcome. A failure to begin the
   * transaction is an outage, unless an error rule matches.
   * @throws the error from `next`, IDEMPOTENCY_KEY_INVALID, HANDLER_TIMED_OUT or STORE_*. Nothing is committed.
   */
  async around(
    delivery: Delivery<P>,
    next: () => Outcome | Promise<Outcome>,
    context: IdempotentRunContext,
  ): Promise<Outcome> {
    const { given, stored: key } = this.#idempotencyKeyOf(delivery);
    // A `key` function may call `brokerMessageKey` for some of its messages.
    const isMessageId = given === brokerMessageKey(delivery);
    const work = workIdentityOf(delivery, isMessageId ? undefined : given, context.payloadBytes);
    context.run.limit(false);
    const beginning = isMessageId
      ? this.#beginForMessageId(key, delivery, context)
      : this.#beginTransaction(key, context);
    const answer = await beginning.catch(toError);
    if (isError(answer)) return outcomeForStoreFailure(this.#options.store, answer, context);
    this.#updateKeyLockStall(key, answer.kind === 'busy' && answer.remainingMs > 0, context);
    if (answer.kind === 'recorded') {
      const conflict = outcomeForOtherWork(answer.outcome, work, delivery, context.scopePeers);
      if (conflict !== undefined) return conflict;
      reportSuppressed(delivery);
      return this.#replayOutcome(answer.outcome, context);
    }
    if (answer.kind === 'busy') {
      return defer(
        Math.max(1, answer.remainingMs),
        'another handler run has an open transaction for the same idempotency key',
      );
    }
    const { transaction } = answer;
    context.transactionMonitor.watch(transaction);
    context.run.limit(true);
    try {
      const { outcome, hasOutput } = await this.#runHandler(transaction, delivery, next, context);
      const facts: RecordedFacts = {
        ...work,
        ...(isMessageId && timesToRecord(delivery, context.isOriginal)),
        ...(hasOutput && { outputIdPrefix: outputIdPrefixOf(delivery.originId, delivery.handler) }),
      };
      return await this.#commitOrRollBack(transaction, facts, outcome, context);
    } catch (error) {
      await this.#rollBack(transaction, context);
      throw error;
    }
  }

  /** Reports one stall per handler, until the key that was last found locked is free. */
  #updateKeyLockStall(key: string, isLocked: boolean, { storeStalls }: IdempotentRunContext): void {
    if (storeStalls === undefined) return;
    if (isLocked) {
      this.#lockedKeyByStallReporter.set(storeStalls, key);
      const rule = 'a message waits for another transaction that holds its idempotency key';
      storeStalls.failed('locked', new PulseworkError('STORE_LOCKED', `store "${this.store.name}": ${rule}`));
    } else if (this.#lockedKeyByStallReporter.get(storeStalls) === key) {
      this.#lockedKeyByStallReporter.delete(storeStalls);
      storeStalls.clear('locked');
    }
  }

  #idempotencyKeyOf(delivery: Delivery<P>): IdempotencyKey {
    return buildIdempotencyKey('effects()', this.#options, delivery);
  }

  #replayOutcome(outcome: RecordedOutcome, context: IdempotentRunContext): Outcome {
    try {
      return fromRecordedOutcome(outcome, context.audience?.workflowCodec);
    } catch (error) {
      // A newer version wrote the record. The message was processed, so it must neither run again nor use an attempt.
      const fields = { store: this.#options.store.name, error: toError(error) };
      context.logger.error('cannot read the recorded outcome of a message; upgrade this worker', fields);
      return context.ruled(fields.error) ?? defer(UNREADABLE_OUTCOME_RETRY_MS, fields.error);
    }
  }

  /** A new cluster, or a topic that is created again, gives the ids of old messages to new ones. */
  async #beginForMessageId(
    key: string,
    delivery: Delivery<P>,
    context: IdempotentRunContext,
  ): Promise<EffectAnswer<Tx>> {
    const answer = await this.#beginTransaction(key, context);
    const { firstPublishTimeMs } = context;
    if (answer.kind !== 'recorded' || firstPublishTimeMs === undefined) return answer;
    if (!isRecordOfOtherMessage(answer.outcome, delivery, firstPublishTimeMs)) return answer;
    return this.#beginTransaction(keyOfReusedId(key, firstPublishTimeMs), context);
  }

  #beginTransaction(key: string, context: IdempotentRunContext): Promise<EffectAnswer<Tx>> {
    const { store, ttlMs } = this.#options;
    const begin = (): Promise<EffectAnswer<Tx>> => store.begin(key, { ttlMs, waitMs: KEY_LOCK_TIMEOUT_MS });
    return this.#callStore('beginning a transaction', begin, context, rollBackIfStarted);
  }

  async #runHandler(
    transaction: EffectTransaction<Tx>,
    delivery: Delivery<P>,
    next: () => Outcome | Promise<Outcome>,
    context: IdempotentRunContext,
  ): Promise<{ readonly outcome: Outcome; readonly hasOutput: boolean }> {
    const { tx } = transaction;
    let endStall: (() => void) | undefined;
    const onInterrupted = (): void => {
      if (!hasTimedOut(context.run.interruption)) return;
      if (transaction.abort === undefined) endStall = this.#reportOpenTransaction(context);
      else transaction.abort();
    };
    context.run.signal.addEventListener('abort', onInterrupted);
    let messages = 0;
    setTransactionContext(tx, {
      encodingContext: context.audience,
      nextCorrelationIds: (message) => context.provenanceOf(message, messages++),
    });
    this.#transactionByRun.set(delivery, tx);
    try {
      // The run may have been interrupted while it waited for the transaction.
      context.run.signal.throwIfAborted();
      const outcome = await runWithTx(tx, next);
      return { outcome, hasOutput: messages > 0 };
    } finally {
      this.#transactionByRun.delete(delivery);
      // A late `outbox.add` on a `tx` of its own still belongs to this delivery.
      if (transaction.isTxUnique !== true) clearTransactionContext(tx);
      context.run.signal.removeEventListener('abort', onInterrupted);
      endStall?.();
    }
  }

  /** A rollback would let the handler's later statements run outside its transaction. @returns what ends the stall */
  #reportOpenTransaction({ storeStalls }: IdempotentRunContext): () => void {
    const rule =
      'a handler that timed out keeps its transaction open until it returns; make it stop when delivery.signal aborts';
    const error = new PulseworkError('STORE_LOCKED', `store "${this.store.name}": ${rule}`);
    storeStalls?.addWaiter(error, { name: 'timed out', error });
    return () => {
      storeStalls?.removeWaiter(error);
      storeStalls?.clear('timed out');
    };
  }

  /** Commits on success or skip, and rolls back otherwise. */
  async #commitOrRollBack(
    transaction: EffectTransaction<Tx>,
    facts: RecordedFacts,
    outcome: Outcome,
    context: IdempotentRunContext,
  ): Promise<Outcome> {
    // The caller reports invalid outcomes.
    const isValid = isOutcome(outcome) && outcomeProblem(outcome) === undefined;
    if (!isValid || (outcome.kind !== 'success' && outcome.kind !== 'skip')) {
      await this.#rollBack(transaction, context);
      return outcome;
    }
    if (outcome.kind === 'success' && outcome.messages.length > 0) {
      await this.#rollBack(transaction, context);
      return retry(messagesNotAllowedError());
    }
    const { run } = context;
    // A timed-out run has failed and must be rolled back.
    if (hasTimedOut(run.interruption)) throw run.interruption;
    // The commit does not count towards the handler timeout.
    run.limit(false);
    return this.#commit(transaction, facts, outcome, context);
  }

  /** @throws PulseworkError STORE_*: nothing is committed. */
  async #commit(
    transaction: EffectTransaction<Tx>,
    facts: RecordedFacts,
    outcome: Success | Skip,
    context: IdempotentRunContext,
  ): Promise<Outcome> {
    const recorded: RecordedOutcome = { ...toRecordedOutcome(outcome, [], context.redact), ...facts };
    try {
      await this.#callStore('committing', () => transaction.commit(recorded), context);
      return outcome;
    } catch (error) {
      if (!(error instanceof PulseworkError && error.code === 'STORE_COMMIT_UNKNOWN')) throw error;
      await this.#rollBack(transaction, context);
      const { store } = this.#options;
      context.logger.warn(
        'the database did not confirm the commit; the message will be retried, and skipped if it was committed',
        {
          store: store.name,
          againInMs: UNCONFIRMED_COMMIT_RETRY_MS,
          error,
        },
      );
      return defer(UNCONFIRMED_COMMIT_RETRY_MS, error);
    }
  }

  /** Starts the rollback directly, so that the connection is released even after the runtime has closed. */
  async #rollBack(transaction: EffectTransaction<Tx>, { calls }: IdempotentRunContext): Promise<void> {
    const ended = transaction.rollback();
    await calls.run('rolling back in the effect store', () => ended, 'the effect store').catch(() => undefined);
  }

  /** @throws PulseworkError the store's STORE_* error, or else STORE_COMMIT_UNKNOWN or STORE_FAILED. */
  async #callStore<T>(
    doing: 'beginning a transaction' | 'committing',
    call: () => Promise<T>,
    { calls, storeStalls }: IdempotentRunContext,
    releaseLate?: (late: T) => unknown,
  ): Promise<T> {
    const { store } = this.#options;
    const what = `${doing} in the effect store`;
    try {
      const answer = await (releaseLate === undefined
        ? calls.run(what, call, 'the effect store')
        : calls.acquire(what, call, releaseLate, 'the effect store'));
      storeStalls?.clear(doing);
      return answer;
    } catch (error) {
      const cause = toError(error);
      storeStalls?.failed(doing, cause);
      if (cause instanceof PulseworkError && cause.code.startsWith('STORE_')) throw cause;
      const subject = `effect store ${describeValue(store.name)}: ${doing}`;
      throw doing === 'committing'
        ? new PulseworkError(
            'STORE_COMMIT_UNKNOWN',
            `${subject} was not confirmed; when the message is retried, the worker checks whether the commit succeeded`,
            { cause },
          )
        : new PulseworkError('STORE_FAILED', `${subject} failed; the handler did not run`, { cause });
    }
  }
}

function hasTimedOut(interruption: Error | undefined): interruption is PulseworkError {
  return interruption instanceof PulseworkError && interruption.code === 'HANDLER_TIMED_OUT';
}

export async function rollBackIfStarted(answer: EffectAnswer<object>): Promise<void> {
  if (answer.kind === 'begun') await answer.transaction.rollback();
}

function messagesNotAllowedError(): PulseworkError {
  return new PulseworkError(
    'EFFECTS_OUTCOME_REFUSED',
    'a handler with "effects" must return success() without messages: they would not be part of its database transaction; add them with outbox.add(transaction, ...)',
  );
}
