// Finishes the retries that another release left in a retry topic which this release does not use. That release may
// still be running, or may come and go later, so the check repeats at growing intervals.
import { TransportError, toError } from '../../core/base/errors.js';
import { hours, seconds } from '../../core/base/options.js';
import { CheckScheduler, type CheckResult, type ScheduledCheck } from '../../core/client/check-scheduler.js';
import type { RuntimeStall, StallReporter } from '../../ports/operation-stall-tracker.js';
import { OperationStalls } from '../../ports/operation-stalls.js';
import type { Subscription } from '../../ports/transport.js';
import { formerRetryTopics, type FormerRetryTopic } from '../plan/former-retry-topics.js';
import { retrySubscriptionSpec, type HandlerPlan } from '../plan/handler-plan.js';
import { subscribeForHandler } from './joined-subscription.js';
import { RetryIndex, type RetryIndexOptions } from './retry-index.js';

const MIN_CHECK_INTERVAL_MS = seconds(30);
const MAX_CHECK_INTERVAL_MS = hours(1);
/** A client that reports no backlog cannot see the retries that are not due yet, so it waits this long for one. */
const UNKNOWN_BACKLOG_WAIT_MS = hours(1);
const STRANDED_REMEDY = 'set "retryTopic" again, or add a handler with this topic as its source';
const REFUSED_NOTICE =
  'the role may not look for the retries of another release in this topic; if a release used it, grant "consume" on it and restart the worker';

/** The handler's pipeline, which receives from the old retry topics. */
export interface RetryTopicHost {
  join(retries: Subscription, topic: string): void;
  /** How many messages of a joined topic the handler has received. */
  receivedCount(topic: string): number;
  holdsMessagesOf(topic: string): boolean;
  /** Closes the subscription of a joined topic. */
  leave(topic: string): Promise<void>;
}

interface JoinedTopic {
  readonly retries: Subscription;
  receivedCount: number;
  lastActiveMs: number;
}

export class LeftoverRetries {
  readonly #plan: HandlerPlan;
  readonly #options: RetryIndexOptions;
  readonly #host: RetryTopicHost | undefined;
  readonly #closing: AbortController = new AbortController();
  readonly #index: RetryIndex;
  readonly #checks: ScheduledCheck;
  readonly #joined: Map<string, JoinedTopic> = new Map();
  /** The topics whose retries this worker cannot finish. */
  readonly #stranded: OperationStalls<string>;
  readonly #warnedTopics: Set<string> = new Set();
  /** The broker logs every refusal, so these topics are left alone until the handler reconnects. */
  readonly #refused: Set<string> = new Set();
  readonly #loggedRefusals: Set<string> = new Set();
  /** Checks of one kind run one after the other. A slow index must not delay the default topics. */
  #defaultsCheck: Promise<unknown> | undefined;
  #recordedCheck: Promise<unknown> = Promise.resolve();
  #stopListening: (() => void) | undefined;

  /** @param host without it, the worker only reports a stall. */
  constructor(
    plan: HandlerPlan,
    options: RetryIndexOptions,
    stalls: StallReporter<RuntimeStall>,
    host: RetryTopicHost | undefined,
  ) {
    this.#plan = plan;
    this.#options = options;
    this.#host = host;
    const scope = { kind: 'stranded-retries', handler: plan.name, subscription: plan.spec.subscription } as const;
    this.#stranded = new OperationStalls({ clock: options.clock, stalls, scope });
    this.#index = new RetryIndex(plan, options, (topic) => this.#backlogOf(topic), this.#closing.signal);
    this.#checks = CheckScheduler.of(options.clock).add({
      // The handlers of a subscription share its retry index.
      subject: { client: options.transport, name: `old retries of ${plan.spec.subscription}` },
      minPauseMs: MIN_CHECK_INTERVAL_MS,
      maxPauseMs: MAX_CHECK_INTERVAL_MS,
      run: () => this.#checkAll(),
    });
  }

  start(): void {
    const { transport } = this.#options;
    if (transport.backlogOf === undefined) return;
    this.#stopListening = transport.onPeerClosed?.(() => void this.#checkAll());
    if (this.#stopListening === undefined) this.#checks.wake();
    void this.#checkAll();
  }

  /** The role may have other rights on its next connection. */
  onConnectionLost(): void {
    this.#refused.clear();
  }

  close(): void {
    this.#closing.abort();
    this.#checks.close();
    this.#stranded.close();
    this.#stopListening?.();
  }

  async #checkAll(): Promise<CheckResult> {
    const hadJoined = this.#joined.size > 0;
    const defaults = formerRetryTopics(this.#plan, []);
    const checkEach = (topics: readonly FormerRetryTopic[]): Promise<unknown> =>
      Promise.all(topics.map((topic) => this.#check(topic)));
    // The first check begins during the start, so that a short-lived worker reports its result too.
    this.#defaultsCheck = this.#defaultsCheck?.then(() => checkEach(defaults)) ?? checkEach(defaults);
    this.#recordedCheck = this.#recordedCheck.then(async () => {
      if (this.#isClosed()) return;
      const former = formerRetryTopics(this.#plan, await this.#index.refresh());
      await checkEach(former.filter(({ topic }) => !defaults.some((each) => each.topic === topic)));
    });
    await Promise.all([this.#defaultsCheck, this.#recordedCheck]);
    // The other release may still be running, and add to a topic that was empty just now.
    return hadJoined || this.#joined.size > 0 || this.#stranded.hasWaiters ? 'active' : 'unchanged';
  }

  async #check(former: FormerRetryTopic): Promise<void> {
    if (this.#isClosed()) return;
    const joined = this.#joined.get(former.topic);
    const checking = joined === undefined ? this.#joinIfBacklogged(former) : this.#leaveIfEmpty(former.topic, joined);
    // The next check repeats the question, and the handler's own consumer reports an outage.
    await checking.catch(() => undefined);
  }

  async #joinIfBacklogged({ topic, isOwn }: FormerRetryTopic): Promise<void> {
    const { transport, clock, logger } = this.#options;
    const backlog = (await this.#backlogOf(topic)) ?? 0;
    if (backlog === 0 || this.#isClosed()) {
      this.#stranded.removeWaiter(topic);
      return;
    }
    if (this.#host === undefined || !isOwn) {
      this.#reportStranded(topic, backlog);
      return;
    }
    try {
      const retries = await subscribeForHandler(transport, this.#plan, retrySubscriptionSpec(this.#plan.spec, [topic]));
      if (this.#isClosed()) {
        await retries.close();
        return;
      }
      this.#joined.set(topic, { retries, receivedCount: 0, lastActiveMs: clock.elapsedMs() });
      this.#host.join(retries, topic);
      this.#stranded.removeWaiter(topic);
      const fields = { handler: this.#plan.name, topic, backlog };
      logger.info('finishing the retries that another release left in its retry topic', fields);
    } catch (error) {
      this.#reportStranded(topic, backlog, toError(error));
    }
  }

  /** @param cause why the worker could not subscribe. */
  #reportStranded(topic: string, backlog: number, cause?: Error): void {
    const remedy = cause === undefined ? STRANDED_REMEDY : `subscribing to it failed: ${cause.message}`;
    const error = new Error(`retries are waiting in ${topic}, a retry topic that no handler reads; ${remedy}`);
    // A short-lived worker ends before the stall is logged.
    if (!this.#warnedTopics.has(topic) && !this.#isClosed()) {
      this.#options.logger.warn(error.message, { handler: this.#plan.name, topic, backlog });
    }
    this.#warnedTopics.add(topic);
    this.#stranded.addWaiter(topic, { name: topic, topic, error });
    // Only another check can end the stall, and an in-process broker is not polled otherwise.
    this.#checks.wake();
  }

  /** An administrator cannot delete a topic that has a consumer, and the consumer would create it again. */
  async #leaveIfEmpty(topic: string, joined: JoinedTopic): Promise<void> {
    const { clock, logger } = this.#options;
    const host = this.#host;
    if (host === undefined) return;
    const receivedCount = host.receivedCount(topic);
    const isQuiet = (): boolean => host.receivedCount(topic) === receivedCount && !host.holdsMessagesOf(topic);
    if (receivedCount !== joined.receivedCount || !isQuiet()) joined.lastActiveMs = clock.elapsedMs();
    joined.receivedCount = receivedCount;
    const seesDelayedRetries = joined.retries.backlog !== undefined;
    if (!seesDelayedRetries && clock.elapsedMs() - joined.lastActiveMs < UNKNOWN_BACKLOG_WAIT_MS) return;
    // The subscription's own figure costs no further request, but may be old.
    if ((joined.retries.backlog?.() ?? 0) > 0 || !isQuiet()) return;
    if ((await this.#backlogOf(topic)) !== 0 || !isQuiet() || this.#isClosed()) return;
    this.#joined.delete(topic);
    await host.leave(topic);
    logger.info('the retry topic of another release is empty, so the worker no longer consumes it', {
      handler: this.#plan.name,
      topic,
    });
  }

  /** Undefined if the role may not ask. @throws TransportError */
  async #backlogOf(topic: string): Promise<number | undefined> {
    if (this.#refused.has(topic)) return undefined;
    const { transport, clock, logger } = this.#options;
    const { subscription } = this.#plan.spec;
    const question = { client: transport, name: `backlog of ${subscription} on ${topic}` };
    try {
      return await CheckScheduler.of(clock).ask(question, () =>
        Promise.resolve(transport.backlogOf?.(topic, subscription)),
      );
    } catch (error) {
      if (!(error instanceof TransportError) || error.code !== 'NOT_ALLOWED') throw error;
      this.#refused.add(topic);
      // Not a warning, because this is the usual answer for a role with the grants of `provision`.
      if (!this.#loggedRefusals.has(topic)) logger.info(REFUSED_NOTICE, { handler: this.#plan.name, topic });
      this.#loggedRefusals.add(topic);
      return undefined;
    }
  }

  #isClosed(): boolean {
    return this.#closing.signal.aborted;
  }
}
