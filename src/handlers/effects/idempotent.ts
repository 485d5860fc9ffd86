// Deduplicates handler runs by key. The key is claimed before the run. A final outcome (success, skip, poison) must be
// recorded before settlement, and is replayed for duplicates. Any other outcome releases the key.
import { exponentialDelayMs } from '../../core/base/exponential-delay.js';
import type { Redact } from '../../core/outcome/redaction.js';
import { PulseworkError, describeValue, isPermanentError, toError, isError } from '../../core/base/errors.js';
import { checkOptions, option, type OptionTable } from '../../core/base/option-table.js';
import { OptionChecker, seconds } from '../../core/base/options.js';
import { sleep } from '../../core/base/async/waits.js';
import type { Delivery } from '../../core/handler/delivery.js';
import type { PayloadOf } from '../../core/handler/handler-definition.js';
import { isTopic, type OutgoingMessage, type Topic } from '../../core/message/topic.js';
import {
  defer,
  dependencyDown,
  isOutcome,
  outcomeProblem,
  poison,
  publishRejectedOutcome,
  success,
  type Outcome,
} from '../../core/outcome/outcome.js';
import { readRedriveCount } from '../../core/outcome/redrive-count.js';
import {
  isFinalOutcome,
  fromRecordedOutcome,
  toRecordedOutcome,
  type FinalOutcome,
  PreEncodedMessage,
} from '../../core/formats/recorded-outcome.js';
import { lostEncryptionError, wouldLoseEncryption } from '../../core/formats/sealed-payloads.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { ClaimAnswer, IdempotencyStore } from '../../ports/idempotency-store.js';
import type { Logger } from '../../ports/logger.js';
import type { MessageCorrelationIds } from '../base/message-encoder.js';
import type { EncodingContext } from '../base/payload-encoder.js';
import type { OperationStalls } from '../../ports/operation-stalls.js';
import type { TransactionMonitor } from './transaction-monitor.js';
import type { TimedCalls } from '../base/timed-calls.js';
import { buildIdempotencyKey, scopeOption, type IdempotencyScope, type RecordedKeys } from './idempotency-key.js';
import { outcomeForOtherWork, workIdentityOf, type WorkIdentity } from './same-work.js';
import type { EncodedMessage } from '../../core/message/message.js';
import { reportSuppressed } from '../base/replay-marks.js';

export interface IdempotentOptions<P = unknown> {
  /**
   * Returns the idempotency key, e.g. `({ payload }) => payload.id`. Must be 1 to 1,024 characters and unique within
   * `scope`.
   */
  readonly key: (delivery: Delivery<P>) => string;
  /**
   * Stores claims and outcomes. All workers that may receive the same key must share it. `memoryIdempotencyStore()`
   * covers one process and is lost on exit.
   */
  readonly store: IdempotencyStore;
  /** How long an outcome is remembered, in milliseconds. A later duplicate is processed again. */
  readonly ttlMs: number;
  /**
   * The lease of a claim in milliseconds, which is how long a retry may wait after a crash. It is renewed every third
   * of this time until the run ends or its signal aborts.
   * @default 30 s
   */
  readonly leaseMs?: number | undefined;
  /**
   * The namespace of the keys: a fixed string that no other handler or service uses. A new scope starts without records.
   * With routes, `{ perEventType: name }` gives each event type its own keys. A message becomes a dead letter if another
   * event type, handler or service has used its key.
   */
  readonly scope: IdempotencyScope;
}

/** Services that the runtime provides to each run. */
export interface IdempotencyContext {
  readonly clock: Clock;
  /** Applies a timeout to store calls. */
  readonly calls: Pick<TimedCalls, 'run' | 'acquire'>;
  readonly storeStalls?: OperationStalls | undefined;
  readonly transactionMonitor: TransactionMonitor;
  readonly logger: Logger;
  /** Applied to a failure before it is stored. */
  readonly redact?: Redact | undefined;
  /** The runtime of the handler. */
  readonly audience?: EncodingContext | undefined;
  /** Names this process among others, e.g. host and process id. */
  readonly processName: string;
  /** A number in [0, 1). */
  readonly random: () => number;
  /** The outgoing messages that the broker has rejected. */
  readonly rejectedMessages?: { has(message: EncodedMessage): boolean } | undefined;
  /** Encodes an outgoing message and assigns its id. @throws PulseworkError PUBLISH_REFUSED */
  readonly prepare: (message: OutgoingMessage, index: number) => Promise<PreEncodedMessage>;
  /** Returns the ids that link an outgoing message to its delivery. @throws PulseworkError PUBLISH_REFUSED */
  readonly provenanceOf: (message: OutgoingMessage, index: number) => MessageCorrelationIds;
}

/** Adds access to the run that `idempotent` or `effects` guards. */
export interface IdempotentRunContext extends IdempotencyContext {
  /** The handler timeout excludes the time to claim a key, or to begin and commit a transaction. */
  readonly run: {
    readonly signal: AbortSignal;
    readonly interruption: Error | undefined;
    limit(counts: boolean): void;
    /** Whether an output of the run's batch may stand for the runs without one. */
    readonly mayHaveSummary?: boolean;
    deferRecord?(endClaim: (isRecorded: boolean) => Promise<void>): void;
  };
  /** Applies the handler's error rules. Returns undefined if none matches. */
  readonly ruled: (error: Error) => Outcome | undefined;
  /** The application's other handlers that have the same scope. */
  readonly scopePeers: ReadonlySet<string>;
  /** The bytes that were decoded. */
  readonly payloadBytes: Uint8Array | null;
  /** When the producer published the message, also if this is a retry letter or a redrive. Undefined if unknown. */
  readonly firstPublishTimeMs: number | undefined;
  /** Whether the message is the producer's own, as opposed to a retry letter, a redrive or a replay. */
  readonly isOriginal: boolean;
}

/** The outcome when a store fails before the handler has run. It uses no attempt, unless an error rule matches. */
export function outcomeForStoreFailure(
  store: { readonly name: string },
  error: Error,
  { run, ruled }: IdempotentRunContext,
): Outcome {
  if (run.interruption !== undefined) throw run.interruption;
  return ruled(error) ?? dependencyDown(store.name, { reason: error });
}

const DEFAULT_LEASE_MS = seconds(30);
/** A shorter lease would need constant renewal and expire during garbage collection. */
const MIN_LEASE_MS = 100;
const FIRST_RECORD_RETRY_MS = 100;
const MAX_RECORD_RETRY_MS = seconds(5);
/** A store that renews the claim but fails to record this often is reachable, and rejects this particular outcome. */
const MAX_RECORD_REJECTIONS = 10;

/** Keeps owner ids unique even with seeded randomness. */
let claimCounter = 0;

/** The handler's source, used to infer the payload type. */
type TopicSource = Topic<never> | readonly Topic<never>[];

/**
 * Deduplicates messages by key. A duplicate gets the recorded outcome, including its outgoing messages. Pass the result
 * as the handler's `idempotent` option. `source` sets the payload type and must match the handler's source.
 * @throws ConfigurationError listing every invalid option.
 * @example
 * const once = idempotent(orders, { key: ({ payload }) => payload.id, scope: 'charges', store, ttlMs: days(7) });
 */
export function idempotent<const S extends TopicSource>(
  source: S,
  options: IdempotentOptions<PayloadOf<S>>,
): Idempotency<PayloadOf<S>>;
/** Deduplicates messages from any source. The payload is `unknown` unless `P` or the parameter of `key` is typed. */
export function idempotent<P = unknown>(options: IdempotentOptions<P>): Idempotency<P>;
export function idempotent<P>(
  first: TopicSource | IdempotentOptions<P>,
  second?: IdempotentOptions<P>,
): Idempotency<P> {
  const source = isTopicSource(first) ? first : undefined;
  const options = (source === undefined ? first : second) as IdempotentOptions<P>;
  const check = new OptionChecker('idempotent');
  if (source === undefined && second !== undefined) {
    check.problem(`the first argument must be a topic or an array of topics, got ${describeValue(first)}`);
  } else checkIdempotentOptions(options, check);
  check.throwIfAny();
  return new Idempotency(options, source);
}

const IDEMPOTENT_OPTIONS = {
  key: option.function({ required: 'a function that returns a string for a delivery' }),
  store: option.methods(['claim', 'renew', 'record', 'release'], 'e.g. memoryIdempotencyStore()', {
    required: 'an idempotency store such as memoryIdempotencyStore()',
  }),
  ttlMs: option.durationMs({ minMs: 1, required: 'a duration in milliseconds' }),
  leaseMs: option.durationMs({ minMs: MIN_LEASE_MS }),
  scope: scopeOption,
} satisfies OptionTable<IdempotentOptions>;

function checkIdempotentOptions(options: unknown, check: OptionChecker): void {
  if (check.object('options', options, '{ key, scope, store, ttlMs }')) {
    checkOptions(IDEMPOTENT_OPTIONS, options, check);
  }
}

function isTopicSource(value: unknown): value is TopicSource {
  return isTopic(value) || (Array.isArray(value) && value.every(isTopic));
}

/** The result of `idempotent()`. Only the runtime calls its methods. */
export class Idempotency<P = unknown> {
  readonly #options: IdempotentOptions<P>;
  readonly #source: TopicSource | undefined;

  /** @param source the topics that `key` supports. Omit for any topic. */
  constructor(options: IdempotentOptions<P>, source?: TopicSource) {
    this.#options = options;
    this.#source = source;
  }

  /** The topics that `key` supports. Undefined means any topic. */
  get topics(): readonly string[] | undefined {
    if (this.#source === undefined) return undefined;
    return topicsOf(this.#source).map(({ name }) => name);
  }

  /** @internal */
  get store(): IdempotencyStore {
    return this.#options.store;
  }

  /** @internal */
  get scope(): IdempotencyScope {
    return this.#options.scope;
  }

  /** @internal */
  get recordedKeys(): RecordedKeys<P> {
    const { store, ttlMs } = this.#options;
    return { store, ttlMs, keyOf: (delivery) => buildIdempotencyKey('idempotent()', this.#options, delivery).stored };
  }

  /** @internal */
  withStore(wrap: (store: IdempotencyStore) => IdempotencyStore): Idempotency<P> {
    return new Idempotency({ ...this.#options, store: wrap(this.#options.store) }, this.#source);
  }

  /**
   * Runs `next` unless the key is already recorded or claimed. A failure to claim the key is an outage.
   * @param next the handler with its error rules applied, so that their outcomes are recorded too. Called at most once.
   * @throws the error from `next`, IDEMPOTENCY_KEY_INVALID, STORE_FAILED, STORE_FULL, STORE_FORMAT_UNKNOWN or
   * IDEMPOTENCY_LEASE_LOST. The run then counts as failed.
   */
  async around(
    delivery: Delivery<P>,
    next: () => Outcome | Promise<Outcome>,
    context: IdempotentRunContext,
  ): Promise<Outcome> {
    const { given, stored: key } = buildIdempotencyKey('idempotent()', this.#options, delivery);
    const work = workIdentityOf(delivery, given, context.payloadBytes);
    const leaseOf = (stored: string): IdempotencyKeyLease =>
      new IdempotencyKeyLease(stored, work, delivery, this.#options, context);
    let claim = leaseOf(key);
    context.run.limit(false);
    let answer = await claim.acquire().catch(toError);
    // A redrive must not replay the poison outcome behind its dead letter, so each one has a key of its own.
    for (
      let redrive = 1;
      hasRecordedPoisonOutcome(answer) && redrive <= readRedriveCount(delivery.properties);
      redrive++
    ) {
      claim = leaseOf(`${key}\tredrive ${redrive}`);
      answer = await claim.acquire().catch(toError);
    }
    // Replaying an output that the broker rejects would fail every attempt, even after the handler is fixed.
    for (let rejection = 1; hasRejectedOutput(answer, context); rejection++) {
      claim = leaseOf(`${key}\trejected ${rejection}`);
      answer = await claim.acquire().catch(toError);
    }
    // An unreadable record concerns only its own key.
    if (answer instanceof PulseworkError && answer.code === 'STORE_FORMAT_UNKNOWN') throw answer;
    if (isError(answer)) return outcomeForStoreFailure(this.#options.store, answer, context);
    if (answer.kind !== 'claimed') return outcomeInsteadOfRun(answer, work, delivery, context);
    context.run.limit(true);
    let isDeferred = false;
    try {
      // The run may have been interrupted while claiming the key.
      context.run.signal.throwIfAborted();
      const outcome = await next();
      // The caller reports invalid outcomes.
      if (!isOutcome(outcome) || outcomeProblem(outcome) !== undefined || !isFinalOutcome(outcome)) {
        await claim.release();
        return outcome;
      }
      isDeferred = deferRecordUntilSummary(claim, outcome, context);
      return isDeferred ? outcome : await recordOutcome(claim, delivery, outcome, context);
    } catch (error) {
      await claim.release();
      throw error;
    } finally {
      if (!isDeferred) claim.stopRenewing();
    }
  }
}

function hasRecordedPoisonOutcome(answer: ClaimAnswer | Error): boolean {
  return !isError(answer) && answer.kind === 'recorded' && answer.outcome.kind === 'poison';
}

function hasRejectedOutput(answer: ClaimAnswer | Error, { rejectedMessages, audience }: IdempotencyContext): boolean {
  if (isError(answer) || answer.kind !== 'recorded') return false;
  const outcome = fromRecordedOutcome(answer.outcome, audience?.workflowCodec);
  return (
    outcome.kind === 'success' &&
    outcome.messages.some(
      (output) => output instanceof PreEncodedMessage && rejectedMessages?.has(output.message) === true,
    )
  );
}

function outcomeInsteadOfRun(
  answer: Exclude<ClaimAnswer, { readonly kind: 'claimed' }>,
  work: WorkIdentity,
  delivery: Delivery,
  { scopePeers, audience }: IdempotentRunContext,
): Outcome {
  if (answer.kind === 'recorded') {
    const conflict = outcomeForOtherWork(answer.outcome, work, delivery, scopePeers);
    if (conflict !== undefined) return conflict;
    reportSuppressed(delivery);
  }
  return outcomeForDuplicate(answer, audience);
}

function outcomeForDuplicate(
  answer: Exclude<ClaimAnswer, { readonly kind: 'claimed' }>,
  audience: EncodingContext | undefined,
): Outcome {
  if (answer.kind === 'recorded') return fromRecordedOutcome(answer.outcome, audience?.workflowCodec);
  return defer(Math.max(1, answer.remainingMs), 'another run has claimed its idempotency key');
}

/** @returns false if the outcome does not depend on the output of another run. */
function deferRecordUntilSummary(
  claim: IdempotencyKeyLease,
  outcome: FinalOutcome,
  { run, redact }: IdempotentRunContext,
): boolean {
  const hasNoOutput = outcome.kind === 'skip' || (outcome.kind === 'success' && outcome.messages.length === 0);
  if (!hasNoOutput || run.mayHaveSummary !== true) return false;
  const recorded = toRecordedOutcome(outcome, [], redact);
  run.deferRecord?.(async (isRecorded) => {
    if (isRecorded) await claim.record(recorded).catch(() => claim.release());
    else await claim.release();
  });
  return true;
}

/** Records and returns the outcome. If the claim was lost, the new owner's result applies. */
async function recordOutcome(
  claim: IdempotencyKeyLease,
  delivery: Delivery,
  outcome: FinalOutcome,
  context: IdempotentRunContext,
): Promise<Outcome> {
  const { prepare, redact, run, scopePeers, audience } = context;
  let messages: readonly PreEncodedMessage[] = [];
  try {
    if (outcome.kind === 'success') messages = await Promise.all(outcome.messages.map(prepare));
  } catch (error) {
    if (!isPermanentError(error)) throw error;
    await claim.release();
    // Another input may have made a summary invalid. The batch splits when it cannot encode the output either.
    return run.mayHaveSummary === true ? outcome : publishRejectedOutcome(toError(error));
  }
  const exposed = messages.find(({ message }) => wouldLoseEncryption(message.producer, audience?.workflowCodec));
  if (exposed !== undefined) {
    // Only a deploy can add the codec, and each retry would repeat the work.
    const refusal = poison(lostEncryptionError(exposed.topic.name));
    return recordOutcome(claim, delivery, { ...refusal, cause: 'publish-refused' }, context);
  }
  const recorded = toRecordedOutcome(outcome, messages, redact, audience?.workflowCodec);
  const done = outcome.kind === 'success' ? success(...messages) : outcome;
  // The work is done, so a slow store must not make the run time out.
  if (run.interruption === undefined) run.limit(false);
  if (await claim.record(recorded)) return done;
  const answer = await claim.acquire();
  const conflict =
    answer.kind === 'recorded' ? outcomeForOtherWork(answer.outcome, claim.work, delivery, scopePeers) : undefined;
  if (answer.kind !== 'claimed') return conflict ?? outcomeForDuplicate(answer, audience);
  // The other owner released the key, so this run's result can still be recorded.
  if (await claim.record(recorded)) return done;
  throw new PulseworkError(
    'IDEMPOTENCY_LEASE_LOST',
    'the idempotency key was taken by another run twice; raise leaseMs',
  );
}

/** The claim of one run. */
class IdempotencyKeyLease {
  readonly work: WorkIdentity;
  readonly #key: string;
  readonly #delivery: Pick<Delivery, 'handler' | 'topic' | 'originId' | 'attempt'>;
  readonly #options: Pick<IdempotentOptions, 'store' | 'ttlMs' | 'leaseMs'>;
  readonly #context: IdempotentRunContext;
  #ownerId = '';
  #renewalTimer: Timer | undefined;
  #isRenewalStopped = false;
  /** Stops renewal, so that a run that ignores its signal cannot hold the key or keep the process alive. */
  readonly #onAbort = (): void => this.#renewalTimer?.cancel();

  constructor(
    key: string,
    work: WorkIdentity,
    delivery: Pick<Delivery, 'handler' | 'topic' | 'originId' | 'attempt'>,
    options: Pick<IdempotentOptions, 'store' | 'ttlMs' | 'leaseMs'>,
    context: IdempotentRunContext,
  ) {
    this.#key = key;
    this.work = work;
    this.#delivery = delivery;
    this.#options = options;
    this.#context = context;
  }

  /** Uses a new owner id each time, so that late calls from an earlier claim have no effect. */
  async acquire(): Promise<ClaimAnswer> {
    this.#ownerId = newOwnerId(this.#context);
    const answer = await this.#callStore('claiming', () =>
      this.#options.store.claim(this.#key, this.#ownerId, this.#leaseTimes()),
    );
    if (answer.kind === 'claimed') this.#scheduleRenewal();
    return answer;
  }

  /** Retries through an outage of the store, because a failed run would repeat finished work. */
  async record(outcome: Parameters<IdempotencyStore['record']>[2]): Promise<boolean> {
    // Ignore the result of any renewal in flight.
    this.stopRenewing();
    const { store, ttlMs } = this.#options;
    const recorded = { ...outcome, ...this.work };
    const { clock } = this.#context;
    const { signal } = this.#context.run;
    for (let failures = 0, rejections = 0; ; failures++) {
      try {
        const times = { nowMs: clock.now(), ttlMs };
        return await this.#callStore('recording', () => store.record(this.#key, this.#ownerId, recorded, times));
      } catch (error) {
        if (signal.aborted) throw error;
        const isReachable = (await this.#extendLease()) !== undefined;
        if (isReachable) rejections += 1;
        if (rejections >= MAX_RECORD_REJECTIONS) throw error;
      }
      const maxDelayMs = Math.min(MAX_RECORD_RETRY_MS, this.#leaseTimes().leaseMs / 3);
      await sleep(clock, exponentialDelayMs(failures, FIRST_RECORD_RETRY_MS, maxDelayMs), signal);
    }
  }

  /** Never rejects: a claim that cannot be released ends with its lease. */
  async release(): Promise<void> {
    this.stopRenewing();
    const { store } = this.#options;
    await this.#callStore('releasing', () => store.release(this.#key, this.#ownerId)).catch(() => undefined);
  }

  stopRenewing(): void {
    this.#isRenewalStopped = true;
    this.#renewalTimer?.cancel();
    this.#context.run.signal.removeEventListener('abort', this.#onAbort);
  }

  #scheduleRenewal(): void {
    const { signal } = this.#context.run;
    this.#isRenewalStopped = false;
    if (signal.aborted) return;
    signal.addEventListener('abort', this.#onAbort);
    this.#renewalTimer = this.#context.clock.setTimer(this.#leaseTimes().leaseMs / 3, () => void this.#renew());
  }

  /** An interrupted run must not hold its key forever. */
  async #renew(): Promise<void> {
    if (this.#context.run.signal.aborted) return;
    const owner = this.#ownerId;
    const held = (await this.#extendLease()) ?? true;
    if (this.#isRenewalStopped || owner !== this.#ownerId) return;
    if (held) this.#scheduleRenewal();
    else {
      this.#log(
        'warn',
        'another run took over the idempotency key, so the work may be done twice; consider raising leaseMs',
      );
    }
  }

  /** @returns whether the run still has its claim, or undefined if the store failed. */
  #extendLease(): Promise<boolean | undefined> {
    const renew = (): Promise<boolean> => this.#options.store.renew(this.#key, this.#ownerId, this.#leaseTimes());
    return this.#callStore('renewing', renew).catch(() => undefined);
  }

  #leaseTimes(): { readonly nowMs: number; readonly leaseMs: number } {
    return { nowMs: this.#context.clock.now(), leaseMs: this.#options.leaseMs ?? DEFAULT_LEASE_MS };
  }

  /** @throws PulseworkError the store's STORE_* error, or else STORE_FAILED. */
  async #callStore<T>(doing: 'claiming' | 'renewing' | 'recording' | 'releasing', call: () => Promise<T>): Promise<T> {
    const { store } = this.#options;
    try {
      const answer = await this.#context.calls.run(`${doing} an idempotency key`, call, 'the idempotency store');
      this.#context.storeStalls?.clear(doing);
      return answer;
    } catch (error) {
      const cause = toError(error);
      // The message proceeds after a failed renewal or release.
      if (doing === 'claiming' || doing === 'recording') this.#context.storeStalls?.failed(doing, cause);
      this.#log('error', `${doing} an idempotency key failed`, cause);
      if (cause instanceof PulseworkError && cause.code.startsWith('STORE_')) throw cause;
      const message = `idempotency store ${describeValue(store.name)}: ${doing} the key failed; check that the store is reachable`;
      throw new PulseworkError('STORE_FAILED', message, { cause });
    }
  }

  #log(level: 'warn' | 'error', message: string, error?: Error): void {
    const { handler, topic, originId, attempt } = this.#delivery;
    const store = this.#options.store.name;
    this.#context.logger[level](message, { handler, topic, messageId: originId, attempt, store, error });
  }
}

function newOwnerId({ processName, clock, random }: IdempotencyContext): string {
  claimCounter += 1;
  return `${processName}/${clock.now()}/${claimCounter}/${random().toString(36).slice(2)}`;
}

function topicsOf(source: TopicSource): readonly Topic<never>[] {
  return isTopic(source) ? [source] : source;
}
