// One operation's view of the broker and the workers. It notes whatever it cannot find out.
import { ConfigurationError, toError } from '../../../core/base/errors.js';
import type { MessageId } from '../../../core/message/message-id.js';
import type { SubscriptionSpec } from '../../../core/message/subscription-spec.js';
import { isNonPersistentTopic } from '../../../core/message/topic-name.js';
import type { BrowsingTransport } from '../../../ports/backlog-browsing.js';
import type { Clock } from '../../../ports/clock.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import type { StartPlan } from '../../../handlers/plan/start-checks.js';
import { redactAndTruncate } from '../../../handlers/status/display-text.js';
import { handlerIdentityOf, isSameHandler } from '../../../handlers/status/handler-identity.js';
import type { HandlerReport } from '../../../handlers/status/report-types.js';
import { TopicDirectory } from '../dead-letters/topic-directory.js';
import { namespaceOf } from '../doctor/topic-uses.js';
import { namespaceGrantCommand } from '../missing-grant.js';
import { listSubscribedTopics } from '../monitor/broker-stats-poll.js';
import { waitUntilCaughtUp } from '../workers/worker-commands.js';
import { WorkerStatusWatcher } from '../workers/worker-status-watcher.js';
import { readPartitionState, type PartitionState } from './partition-state.js';
import { retryTopicsOf, type DeniedRetryTopic } from './retry-topics.js';
import { ALL_TIME, readRange } from './topic-range.js';
import type { Findings } from './types.js';

const MAX_NOTES = 50;

export class Inspection {
  readonly start: StartPlan;
  readonly transport: BrowsingTransport;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly directory: TopicDirectory;
  readonly #notes: Set<string> = new Set();
  readonly #stateByPartition: Map<string, PartitionState | undefined> = new Map();
  #watch: WorkerStatusWatcher | undefined;
  #isComplete = true;
  #deniedRetryTopic: string | undefined;
  #blindSpot: string | undefined;

  constructor(start: StartPlan, signal: AbortSignal = new AbortController().signal) {
    this.start = start;
    this.transport = start.options.transport as BrowsingTransport;
    this.clock = start.options.clock;
    this.signal = signal;
    this.transport.noteTopics?.(start.plans.flatMap(({ spec }) => spec.topics));
    this.directory = new TopicDirectory(this.transport);
  }

  get findings(): Findings {
    if (this.signal.aborted) this.noteShortfall('The operation was stopped before its end.');
    return { notes: [...this.#notes], isComplete: this.#isComplete };
  }

  /** An earlier retry topic that workers are known to have used, and that the role may not read. */
  get deniedRetryTopic(): string | undefined {
    return this.#deniedRetryTopic;
  }

  /** The first reason why a message may still wait, although the inspection has not seen that. */
  get blindSpot(): string | undefined {
    return this.#blindSpot;
  }

  note(text: string): void {
    if (this.#notes.size < MAX_NOTES) this.#notes.add(text);
  }

  /** Like `note`, and marks the result as incomplete. */
  noteShortfall(text: string, cause?: unknown): undefined {
    this.#isComplete = false;
    this.note(this.#withCause(text, cause));
  }

  /** @throws ConfigurationError */
  planOf(handler: string): HandlerPlan {
    const { plans } = this.start;
    const plan = plans.find(({ name }) => name === handler);
    if (plan !== undefined) return plan;
    const known = plans.map(({ name }) => name).join(', ') || 'none';
    throw new ConfigurationError([`there is no handler "${handler}"; the handlers are: ${known}`]);
  }

  /** Leaves out missing topics, which a reader would create. */
  async partitionsOf(source: SubscriptionSpec | string): Promise<string[]> {
    const partitions: string[] = [];
    for (const topic of typeof source === 'string' ? [source] : await listSubscribedTopics(source, this.directory)) {
      if (isNonPersistentTopic(topic)) this.note(`${topic} retains no messages.`);
      else if (await this.directory.has(topic)) partitions.push(...(await this.directory.partitionsOf(topic)));
    }
    return partitions;
  }

  /** Includes the retry topics of earlier releases, whose retries the workers finish. */
  async retryPartitionsOf(plan: HandlerPlan): Promise<string[]> {
    const topics = await this.#retryTopicsOf(plan).catch((error: unknown) => {
      this.#noteUnknownRetryTopics(plan, error);
      return plan.retry?.spec.topics ?? [];
    });
    return (await Promise.all(topics.map((topic) => this.partitionsOf(topic)))).flat();
  }

  /** A default name is not a shortfall, because the broker also denies a topic that has never existed. */
  onDeniedRetryTopic({ topic, wasUsed }: DeniedRetryTopic): void {
    const reason = `because that needs this grant: ${namespaceGrantCommand(namespaceOf(topic))}`;
    if (wasUsed) {
      this.#deniedRetryTopic = topic;
      this.noteShortfall(`Did not check the earlier retry topic ${topic}, ${reason}`);
    } else {
      this.note(`Did not check retry topics that the config does not name, ${reason}`);
    }
  }

  /** Fixes the moment that `isAcknowledged` describes for these partitions. Otherwise its first call does. */
  async readAcknowledgements(partitions: readonly string[]): Promise<void> {
    for (const partition of partitions) await this.#stateOf(partition);
  }

  /** Makes the next call of `isAcknowledged` ask the broker again. */
  forgetAcknowledgements(partition: string): void {
    this.#stateByPartition.delete(partition);
  }

  /** Undefined if that is not known. */
  async isAcknowledged(subscription: string, id: MessageId): Promise<boolean | undefined> {
    return (await this.#stateOf(id.topic))?.isAcknowledged(subscription, id);
  }

  /** Notes a partition that does not reach back to `sinceMs`. @returns whether the broker is known to have deleted messages of it */
  async checkRetention(partition: string, sinceMs: number): Promise<boolean> {
    const reading = readRange(partition, ALL_TIME, this);
    const oldestMs = (await reading.next()).value?.publishTimeMs;
    await reading.return(undefined);
    if ((oldestMs ?? Infinity) <= sinceMs || this.signal.aborted) return false;
    const hasDeleted = (await this.#stateOf(partition))?.hasDeletedEntries === true;
    const extent = oldestMs === undefined ? 'has no messages' : `begins at ${new Date(oldestMs).toISOString()}`;
    this.note(`${partition} ${extent}. Retention ${hasDeleted ? 'has' : 'may have'} removed earlier messages.`);
    return hasDeleted;
  }

  /** Undefined unless the workers report their status. */
  async watchWorkers(): Promise<WorkerStatusWatcher | undefined> {
    const { transport, clock, start } = this;
    if (!start.options.status) {
      this.note('Retries that wait in a worker are not known, because "status" is off.');
      return undefined;
    }
    this.#watch ??= new WorkerStatusWatcher({ transport, clock, fullName: start.fullName });
    await waitUntilCaughtUp(this.#watch);
    return this.#watch;
  }

  async reportsOf(plan: HandlerPlan): Promise<HandlerReport[]> {
    return ((await this.watchWorkers())?.workers() ?? [])
      .flatMap(({ isMissing, report }) => (isMissing ? [] : report.handlers))
      .filter((report) => isSameHandler(report, handlerIdentityOf(plan)));
  }

  async close(): Promise<void> {
    await this.#watch?.close();
  }

  async #retryTopicsOf(plan: HandlerPlan): Promise<readonly string[]> {
    const { transport, directory, signal } = this;
    const deniedTopics: DeniedRetryTopic[] = [];
    const onDeniedRetryTopic = (denied: DeniedRetryTopic): void => void deniedTopics.push(denied);
    const lookup = { transport, directory, signal, onDeniedRetryTopic };
    const topics = await retryTopicsOf(plan, this.start.options.namespace, lookup);
    for (const denied of deniedTopics) {
      if (await this.#isSearchIncomplete(plan, denied)) {
        this.#noteUnknownRetryTopics(plan, await directory.listingDenial(namespaceOf(denied.topic)));
      } else {
        this.onDeniedRetryTopic(denied);
      }
    }
    return topics;
  }

  /**
   * Only a role with grants on single topics is expected to lack one on a default name. A role that may list its sources
   * but not the namespace of the retry index can always replay, with an incomplete result.
   */
  async #isSearchIncomplete({ spec }: HandlerPlan, { wasUsed }: DeniedRetryTopic): Promise<boolean> {
    if (wasUsed && (await this.#mayList([this.start.options.namespace]))) return false;
    return this.#mayList(spec.topics.map(namespaceOf));
  }

  async #mayList(namespaces: readonly string[]): Promise<boolean> {
    const denials = await Promise.all(namespaces.map((namespace) => this.directory.listingDenial(namespace)));
    return denials.every((denial) => denial === undefined);
  }

  #noteUnknownRetryTopics({ name }: HandlerPlan, cause: unknown): void {
    this.#noteFailedCheck(`Could not find the earlier retry topics of ${name}`, cause);
  }

  #noteFailedCheck(text: string, cause: unknown): undefined {
    this.#blindSpot ??= this.#withCause(text, cause);
    this.noteShortfall(text, cause);
  }

  #withCause(text: string, cause: unknown): string {
    return cause === undefined ? text : `${text}: ${redactAndTruncate(toError(cause).message, this.start.plans)}`;
  }

  async #stateOf(partition: string): Promise<PartitionState | undefined> {
    if (!this.#stateByPartition.has(partition)) {
      const state = await readPartitionState(this.transport, partition).catch((error: unknown) =>
        this.#noteFailedCheck(`Could not read the acknowledgements of ${partition}`, error),
      );
      if (typeof state === 'string') {
        const text = `Acknowledgements are not known, because ${state}.`;
        this.#blindSpot ??= text;
        this.note(text);
      }
      this.#stateByPartition.set(partition, typeof state === 'string' ? undefined : state);
    }
    return this.#stateByPartition.get(partition);
  }
}
