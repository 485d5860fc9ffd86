// Starts, controls and closes the pipeline of one handler, and reports its health.
import { catchIfPromise, toError } from '../core/base/errors.js';
import { redactedReason } from '../core/outcome/redacted-error.js';
import type { MessageKey } from '../core/message/message.js';
import { withoutPartition } from '../core/message/topic-name.js';
import { redactText } from '../core/outcome/redaction.js';
import type { OperationStallTracker } from '../ports/operation-stall-tracker.js';
import type { BlockedKey, SubscriptionHealth } from '../ports/runtime-view.js';
import type { Subscription, SubscriptionPositions } from '../ports/transport.js';
import { OutcomeCounter } from './hooks/outcome-counter.js';
import { memoryOfHandler, type MemoryHolder } from './memory-warning.js';
import { createPipeline, type Pipeline, type RunnerContext } from './pipeline.js';
import type { HandlerPlan } from './plan/handler-plan.js';
import { BroadcastSubscription } from './receive/broadcast-subscription.js';
import { JoinedSubscription } from './receive/joined-subscription.js';
import { LeftoverRetries, type RetryTopicHost } from './receive/leftover-retries.js';
import { STANDBY_REASON, STANDBY_SUBSCRIPTION, createStandbyStall, openWhenFree, reopen } from './receive/standby.js';
import type { WaitingRetry } from './state/delivery-registry.js';
import { classifyNonPersistentTopics } from './state/non-persistent-messages.js';
import type { FullBuffer } from './schedule/full-buffer.js';
import { countRunningEntries } from './status/running-entries.js';

type ConnectionListener = (topic: string, isConnected: boolean) => void;

export class SubscriptionRunner {
  readonly plan: HandlerPlan;
  readonly outcomeCounter: OutcomeCounter = new OutcomeCounter();
  readonly #context: RunnerContext;
  /** Aborted once no further subscription may be opened. */
  readonly #stopOpening: AbortController = new AbortController();
  readonly #lateStartStall: OperationStallTracker;
  #pipeline: Pipeline;
  /** Set once `standBy` has begun to close the subscription. Never rejects. */
  #givingUp: Promise<void> | undefined;
  #leftoverRetries: LeftoverRetries | undefined;
  #drainPromise: Promise<void> | undefined;
  #onConnectionChanged: ConnectionListener | undefined;
  #isPausedLocally = false;
  #isPausedOnAllWorkers = false;

  /** @param subscription may be `STANDBY_SUBSCRIPTION`. The runner then opens the real one when it is free. */
  constructor(plan: HandlerPlan, subscription: Subscription, context: RunnerContext) {
    this.plan = plan;
    this.#context = context;
    this.#pipeline = this.#createPipeline(subscription);
    this.#lateStartStall = createStandbyStall(plan, context);
  }

  /**
   * Call if `start` may be far off. Reports a stall until then, and closes the consumer, which would hold messages that
   * other workers can run. A consumer stays if the broker would not keep its messages.
   */
  standBy(reason: Error): void {
    this.#lateStartStall.set(reason);
    const isDurable = !this.plan.isBroadcast && classifyNonPersistentTopics(this.plan.spec) === 'none';
    if (!isDurable || this.#pipeline.subscription === STANDBY_SUBSCRIPTION) return;
    this.#givingUp = this.#closePipeline().catch(() => undefined);
    this.#pipeline = this.#createPipeline(STANDBY_SUBSCRIPTION);
    this.#updatePause();
  }

  start(): void {
    const { subscription, stalls, connections, freezeGuard, loop } = this.#pipeline;
    this.#lateStartStall.clear();
    if (subscription === STANDBY_SUBSCRIPTION) return catchIfPromise(this.#takeOverWhenFree());
    if (subscription instanceof BroadcastSubscription) {
      subscription.onReaderState = (change) => stalls.onSubscriptionStateChanged(change);
    }
    subscription.onState((change) => {
      if (!this.plan.isBroadcast) stalls.onSubscriptionStateChanged(change);
      const isLost = change.state === 'lost' && change.isFinished !== true;
      if (isLost) this.#leftoverRetries?.onConnectionLost();
      this.#onConnectionChanged?.(change.topic, !isLost);
      // The broker sends the messages of a standby consumer to the new active consumer.
      if (change.state !== 'lost' && change.state !== 'standby') connections.set(change);
      else if (connections.markDisconnected(change.topic)) {
        loop.inOwnContext(() => this.#onConnectionLost(change.topic));
      }
    });
    freezeGuard?.start();
    loop.start();
    this.#watchLeftoverRetries();
  }

  pause(): void {
    this.#isPausedLocally = true;
    this.#updatePause();
  }

  resume(): void {
    this.#isPausedLocally = false;
    this.#updatePause();
  }

  /** The pause of all workers. It is separate, so that a `resume()` in the application cannot lift it. */
  setAllWorkersPause(isPaused: boolean): void {
    if (isPaused === this.#isPausedOnAllWorkers) return;
    this.#isPausedOnAllWorkers = isPaused;
    this.#updatePause();
  }

  blockedKeys(): readonly BlockedKey[] {
    return this.#pipeline.scheduler.blockedKeys.list(this.plan.redact);
  }

  release(key: MessageKey): boolean {
    const { loop } = this.#pipeline;
    return loop.inOwnContext(() => loop.releaseBlockedKey(key));
  }

  skip(key: MessageKey): boolean {
    const { loop } = this.#pipeline;
    return loop.inOwnContext(() => loop.skipBlockedMessage(key));
  }

  /** Ends the delay of waiting retries. @returns their number */
  retryNow(isSelected: (id: WaitingRetry['id']) => boolean): number {
    const { scheduler, registry, clock, loop } = this.#pipeline;
    return loop.inOwnContext(() => scheduler.retryNow(isSelected) + registry.makeNacksDue(isSelected, clock.now()));
  }

  runningEntries(): number {
    return countRunningEntries(this.#pipeline.registry);
  }

  waitingRetries(): Iterable<WaitingRetry> {
    return this.#pipeline.registry.waitingRetries();
  }

  /** The transport's subscription to the source, followed by that to the retry topic, if any. */
  get subscriptions(): readonly Subscription[] {
    const { subscription } = this.#pipeline;
    return subscription instanceof JoinedSubscription ? subscription.innerSubscriptions : [subscription];
  }

  /** Number of deliveries whose handler or settlement is in progress. */
  get runningCount(): number {
    return this.#pipeline.slots.inProgressCount;
  }

  health(): SubscriptionHealth {
    const { plan, subscription, scheduler, invoker, registry, connections, pauses, outage } = this.#pipeline;
    const counts = scheduler.health();
    const degradedBy = this.#degradedReason(counts.blocked);
    const working = degradedBy !== undefined ? 'degraded' : pauses.isPaused ? 'paused' : 'running';
    return {
      handler: plan.name,
      subscription: plan.spec.subscription,
      topics: plan.spec.pattern === undefined ? plan.spec.topics : connections.connectedTopics,
      state: this.#drainPromise === undefined ? working : 'draining',
      reason: degradedBy ?? this.#redact(this.#unmatchedPatternReason() ?? this.#terminatedTopicsReason()),
      warning: this.#redact(this.#tryReadTransportStatus('warning', () => subscription.warning?.())),
      pausedBy: pauses.reasons,
      dependenciesDown: outage.downDependencies,
      ...counts,
      oldestRunMs: this.#ageMs(registry.oldestRunStartMs),
      lastDeliveryMs: invoker.lastRunStartedMs,
      held: registry.delayedNackCount,
      oldestFailureMs: this.#ageMs(registry.oldestFailureAtMs),
      deliveryPause: this.#pipeline.deliveryPause?.health,
      backlog: this.#tryReadTransportStatus('backlog', () => subscription.backlog?.()),
    };
  }

  memoryHolders(): readonly MemoryHolder[] {
    const { registry, subscription } = this.#pipeline;
    const prefetched = subscription.prefetchControl?.queuedMessages() ?? [];
    return [memoryOfHandler(this.plan, registry.deliveriesInMemory(), prefetched)];
  }

  fullBuffer(): FullBuffer | undefined {
    return this.#pipeline.scheduler.fullBuffer();
  }

  /** Unlike the backlog in `health`, this leaves out the retry topics. */
  sourceBacklog(): number | undefined {
    return this.#tryReadTransportStatus('backlog', () => this.subscriptions[0]?.backlog?.());
  }

  /** Finishes started producer batches and stops receiving. Resolves when all runs and settlements have finished. */
  drain(deadlineMs: number): Promise<void> {
    this.#stopOpening.abort();
    const { loop } = this.#pipeline;
    return loop.inOwnContext(() => {
      this.#drainPromise ??= loop.drain(deadlineMs);
      loop.batches?.flush();
      return this.#drainPromise;
    });
  }

  /** Aborts the signal of every running handler with `reason`. */
  interrupt(reason: Error): void {
    const { loop, limiter, invoker } = this.#pipeline;
    loop.inOwnContext(() => {
      loop.stopReceiving();
      limiter?.close();
      invoker.interruptAll(reason);
      loop.batches?.interrupt();
    });
  }

  /** Closes the subscription and leaves unsettled messages for redelivery. Never unsubscribes. */
  close(): Promise<void> {
    this.#stopOpening.abort();
    this.#lateStartStall.clear();
    return this.#closePipeline();
  }

  #createPipeline(subscription: Subscription): Pipeline {
    // A standby pipeline is replaced later, so it must not watch the dependencies that the runtime's handlers share.
    const plan = subscription === STANDBY_SUBSCRIPTION ? { ...this.plan, outage: [] } : this.plan;
    return createPipeline(plan, subscription, this.#context, this.outcomeCounter);
  }

  async #closePipeline(): Promise<void> {
    const { scheduler, stalls, invoker, settler, deliveryPause, registry, orderedNegativeAcks } = this.#pipeline;
    const { outage, freezeGuard, takeoverGate, limiter } = this.#pipeline;
    for (const part of [scheduler, stalls, invoker, settler, deliveryPause, registry, orderedNegativeAcks]) {
      part?.close();
    }
    for (const part of [outage, freezeGuard, takeoverGate, limiter, this.#pipeline.loop.batches]) part?.close();
    const { calls, subscription, logger } = this.#pipeline;
    const closing = `closing subscription ${this.plan.spec.subscription}`;
    await calls.run(closing, () => subscription.close()).finally(() => logger.close());
  }

  async #takeOverWhenFree(): Promise<void> {
    const { signal } = this.#stopOpening;
    const subscription = await (this.#givingUp?.then(() => reopen(this.plan, this.#context, signal)) ??
      openWhenFree(this.plan, this.#context, signal));
    if (subscription === undefined || signal.aborted) return subscription?.close();
    catchIfPromise(this.#closePipeline());
    this.#pipeline = this.#createPipeline(subscription);
    this.#context.options.logger.info('standby ended; the subscription is open', { handler: this.plan.name });
    this.#updatePause();
    this.start();
  }

  #watchLeftoverRetries(): void {
    const { subscription, receiver, registry } = this.#pipeline;
    const host: RetryTopicHost | undefined =
      subscription instanceof JoinedSubscription
        ? {
            join(retries, topic) {
              subscription.addRetrySubscription(retries, [topic]);
              receiver.restartReceive();
            },
            receivedCount: (topic) => subscription.receivedCountOf(topic),
            holdsMessagesOf: (topic) =>
              [...registry.topicsInUse(0, false).keys()].some((used) => withoutPartition(used) === topic),
            leave: (topic) => subscription.removeRetrySubscription(topic),
          }
        : undefined;
    const { options, stalls } = this.#context;
    const leftovers = new LeftoverRetries(this.plan, options, stalls, host);
    this.#leftoverRetries = leftovers;
    this.#stopOpening.signal.addEventListener('abort', () => leftovers.close());
    leftovers.start();
  }

  #onConnectionLost(topic: string): void {
    const { plan, compactedCursor, registry, scheduler } = this.#pipeline;
    compactedCursor?.connectionLost(topic, plan.ordering === 'key' ? registry.runningDeliveriesOf(topic) : []);
    // A batch leaves slots free, so the replay would arrive while it runs.
    if (plan.ordering === 'none' && plan.concurrency === 1) {
      compactedCursor?.replayAfter(registry.runningDeliveriesOf(topic));
    }
    this.#pipeline.takeoverGate?.connectionLost(topic);
    scheduler.connectionLost(topic);
    this.#pipeline.loop.batches?.connectionLost(topic);
  }

  async fetchPositions(): Promise<SubscriptionPositions | undefined> {
    return this.#pipeline.subscription.fetchPositions?.();
  }

  watchPauses(listener: (isPaused: boolean) => void): void {
    this.#pipeline.pauses.onChange = listener;
  }

  watchConnections(listener: ConnectionListener): void {
    this.#onConnectionChanged = listener;
  }

  #updatePause(): void {
    const { pauses, outage, limiter, wake } = this.#pipeline;
    if (this.#isPausedLocally || this.#isPausedOnAllWorkers) {
      if (pauses.set('operator', true)) outage.releaseProbes();
      limiter?.ensureCheckScheduled();
    } else if (pauses.set('operator', false)) wake();
  }

  /** The reason of a stall is already redacted. */
  #degradedReason(blocked: number): string | undefined {
    const { subscription, stalls } = this.#pipeline;
    if (subscription === STANDBY_SUBSCRIPTION) return stalls.stallReason ?? this.#redact(STANDBY_REASON);
    return this.#redact(this.#problemOtherThanStall(blocked)) ?? stalls.stallReason ?? this.#awaitedOutageReason();
  }

  #awaitedOutageReason(): string | undefined {
    const { plan, registry } = this.#pipeline;
    const failure = plan.waitsOutOutages ? registry.awaitedOutage : undefined;
    if (failure === undefined) return undefined;
    const cause = redactedReason(failure, plan.redact);
    return this.#redact(`an ordered message waits for a service that is down, and later ones wait behind it: ${cause}`);
  }

  #redact(text: string | undefined): string | undefined {
    return text && redactText(text, this.plan.redact);
  }

  #problemOtherThanStall(blocked: number): string | undefined {
    const { receiver, pauses, connections, registry } = this.#pipeline;
    if (receiver.hasSubscriptionEnded) {
      return 'the transport closed the subscription unexpectedly; restart the worker to resume consuming';
    }
    if (pauses.has('abandoned-runs')) return 'too many timed-out handlers are still running (more than "concurrency")';
    if (connections.suspendedPartitions.length > 0) {
      return `the broker of ${connections.suspendedPartitions.join(', ')} does not support ordered nacks ("orderedNegativeAck: required"), so consumption is suspended; use "best-effort"`;
    }
    if (blocked > 0) return `failed messages that need manual intervention: ${blocked}`;
    const letter = registry.deadLetterStall;
    return letter && `dead letters cannot be published to ${letter.topic}: ${letter.error.message}`;
  }

  /** The handler is healthy, because its first topic may be created later. */
  #unmatchedPatternReason(): string | undefined {
    const { pattern } = this.plan.spec;
    if (pattern === undefined || this.#drainPromise !== undefined) return undefined;
    if (this.#tryReadTransportStatus('topic', () => this.subscriptions[0]?.hasTopics?.()) !== false) return undefined;
    return `no topic matches the pattern ${this.plan.topicTemplate}; check the pattern and the namespace`;
  }

  /** Terminated topics are healthy, but no more messages will arrive. */
  #terminatedTopicsReason(): string | undefined {
    const hasEnded = this.#tryReadTransportStatus('end', () => this.#pipeline.subscription.hasReachedEnd?.());
    return hasEnded === true ? 'all of its topics were terminated, and everything on them is acknowledged' : undefined;
  }

  /** A transport error must not fail the whole health report. */
  #tryReadTransportStatus<T>(name: string, read: () => T): T | undefined {
    try {
      return read();
    } catch (error) {
      const fields = { handler: this.plan.name, error: toError(error) };
      this.#pipeline.logger.warn(`could not read the subscription's ${name} status`, fields);
      return undefined;
    }
  }

  #ageMs(timeMs: number | undefined): number | undefined {
    // The system time may have been set back.
    return timeMs === undefined ? undefined : Math.max(0, this.#pipeline.clock.now() - timeMs);
  }
}
