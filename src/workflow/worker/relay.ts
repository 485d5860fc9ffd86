// Publishes stored workflow messages at least once, with stable message ids, and in order per workflow. Memory use is
// bounded: a workflow whose next message fails is skipped until the next retry.
import { toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import { preparedMessage } from '../../core/records/recorded-outcome.js';
import type { Timer } from '../../ports/clock.js';
import type { StallReporter } from '../../ports/stall-slot.js';
import type { TakenOutgoing, WorkflowKey } from '../../ports/workflow-store.js';
import type { PendingPublish } from '../../runtime/state/pending-settlement.js';
import { isOutage, type PublishFailure } from '../../runtime/base/publish-failure.js';
import { TopicStalls } from '../../runtime/base/topic-stalls.js';
import type { ActivationDependencies } from './activation-parts.js';
import { workflowKeyString } from '../events/workflow-ids.js';

/** Rows claimed per round. */
const CLAIM_LIMIT = 100;
/** Stop claiming until the next retry once this many workflows are skipped or this many rows are waiting. */
const MAX_DEFERRED = 1_000;
/** Delay before retrying failed messages. */
const RETRY_MS = seconds(5);

export interface RelayOptions {
  readonly parts: Pick<ActivationDependencies, 'store' | 'clock' | 'logger' | 'owner' | 'leaseMs'>;
  readonly stalls?: StallReporter;
  readonly publish: (pending: PendingPublish) => Promise<PublishFailure | undefined>;
}

/** The publish result for one workflow's rows. */
interface PublishResult {
  readonly rows: readonly TakenOutgoing[];
  /** Number of leading rows that were published. */
  readonly sentCount: number;
  /** Why the next row failed. Undefined if all were published or the lease expired. */
  readonly stop?: 'topic-unavailable' | PublishFailure['kind'] | undefined;
}

export class Relay {
  readonly #options: RelayOptions;
  /** Ids of messages that are published but still in the store. */
  readonly #publishedIds: Set<string> = new Set();
  /** By workflow. */
  readonly #stalls: TopicStalls<string>;
  /** Workflows whose next message has failed since the last retry, by `workflowKeyString`. */
  readonly #skippedWorkflows = new Map<string, WorkflowKey>();
  /** Topics that have accepted no messages since the last retry. */
  readonly #unavailableTopics = new Set<string>();
  #waitingRows = 0;
  #isRetry = false;
  #runLoop: Promise<void> | undefined;
  #hasWork = false;
  #isOpen = true;
  #retryTimer: Timer | undefined;

  constructor(options: RelayOptions) {
    this.#options = options;
    this.#stalls = new TopicStalls(options.stalls ?? { stalled: () => () => undefined });
  }

  /** Checks for messages to publish. */
  wake(): void {
    this.#hasWork = true;
    this.#runLoop ??= this.#runUntilIdle().finally(() => (this.#runLoop = undefined));
  }

  /** Tries all pending messages. Resolves once they are published or have failed. */
  async drain(): Promise<void> {
    this.#retryAllNow();
    await this.#runLoop;
  }

  close(): void {
    this.#isOpen = false;
    this.#stalls.retain(() => false);
    this.#retryTimer?.cancel();
  }

  #retryLater(): void {
    if (this.#isOpen) this.#retryTimer ??= this.#options.parts.clock.setTimer(RETRY_MS, () => this.#retryAllNow());
  }

  #retryAllNow(): void {
    this.#retryTimer?.cancel();
    this.#retryTimer = undefined;
    this.#isRetry = true;
    this.wake();
  }

  async #runUntilIdle(): Promise<void> {
    try {
      while (this.#hasWork && this.#isOpen) {
        this.#hasWork = false;
        await this.#relayBatch();
      }
    } catch (error) {
      this.#options.parts.logger.warn('workflow messages could not be published and will be retried', {
        error: toError(error),
      });
      this.#retryLater();
    }
  }

  async #relayBatch(): Promise<void> {
    if (this.#isRetry) this.#resetFailures();
    if (this.#skippedWorkflows.size >= MAX_DEFERRED || this.#waitingRows >= MAX_DEFERRED) return;
    const { parts } = this.#options;
    const lease = { owner: parts.owner, nowMs: parts.clock.now(), leaseMs: parts.leaseMs };
    const request = { ...lease, limit: CLAIM_LIMIT, exceptWorkflows: [...this.#skippedWorkflows.values()] };
    const claimed = await parts.store('claiming outgoing workflow messages', (store) => store.takeOutgoing(request));
    const untilMs = lease.nowMs + lease.leaseMs;
    const results = await Promise.all(
      [...groupByWorkflow(claimed)].map(([text, rows]) => this.#send(text, rows, untilMs)),
    );
    const sent = results.flatMap((result) => result.rows.slice(0, result.sentCount)).map(({ messageId }) => messageId);
    if (sent.length > 0) await parts.store('deleting published workflow messages', (store) => store.sent(sent));
    for (const id of sent) this.#publishedIds.delete(id);
    this.#trackUnavailableTopics(results);
    if (this.#skippedWorkflows.size > 0) this.#retryLater();
    const isLate = results.some(({ rows, sentCount: count, stop }) => count < rows.length && stop === undefined);
    if (claimed.length === CLAIM_LIMIT || isLate) this.#hasWork = true;
    else this.#clearResolvedStalls();
  }

  /** Every row was visited, so a workflow that did not fail is finished or belongs to another worker. */
  #clearResolvedStalls(): void {
    this.#publishedIds.clear();
    this.#stalls.retain((workflow) => this.#skippedWorkflows.has(workflow));
  }

  #resetFailures(): void {
    this.#isRetry = false;
    this.#skippedWorkflows.clear();
    this.#unavailableTopics.clear();
    this.#waitingRows = 0;
  }

  /** Marks topics that accepted nothing as unavailable, so that they are not tried for every workflow. */
  #trackUnavailableTopics(results: readonly PublishResult[]): void {
    const topics = ({ rows }: PublishResult, from: number, to: number): string[] =>
      rows.slice(from, to).map(({ message }) => message.topic);
    const available = new Set(results.flatMap((result) => topics(result, 0, result.sentCount)));
    for (const result of results) {
      const { rows, sentCount, stop } = result;
      if (stop !== 'transient' && stop !== 'topic-rejected' && stop !== 'topic-unavailable') continue;
      this.#waitingRows += rows.length - sentCount;
      for (const topic of topics(result, sentCount, sentCount + 1))
        if (!available.has(topic)) this.#unavailableTopics.add(topic);
    }
  }

  /** Publishes until a row fails or the lease expires, after which another worker may claim the rows. */
  async #send(workflow: string, rows: readonly TakenOutgoing[], untilMs: number): Promise<PublishResult> {
    for (const [sent, row] of rows.entries()) {
      if (this.#options.parts.clock.now() >= untilMs) return { rows, sentCount: sent };
      const stop = this.#unavailableTopics.has(row.message.topic)
        ? 'topic-unavailable'
        : await this.#publish(workflow, row);
      if (stop === undefined) continue;
      this.#skippedWorkflows.set(workflow, row.key);
      return { rows, sentCount: sent, stop };
    }
    return { rows, sentCount: rows.length };
  }

  async #publish(workflow: string, row: TakenOutgoing): Promise<PublishFailure['kind'] | undefined> {
    if (this.#publishedIds.has(row.messageId)) return undefined;
    const failure = await this.#options.publish(toPendingPublish(row));
    if (failure === undefined) this.#publishedIds.add(row.messageId);
    else this.#reportFailure(row, failure);
    if (failure !== undefined && isOutage(failure)) this.#stalls.set(workflow, failure);
    else this.#stalls.delete(workflow);
    return failure?.kind;
  }

  #reportFailure({ key, messageId, message }: TakenOutgoing, failure: PublishFailure): void {
    const { error } = failure;
    const about = { workflow: key.name, id: key.id, topic: message.topic, messageId, error };
    const { logger } = this.#options.parts;
    if (isOutage(failure)) logger.warn('workflow message could not be published and will be retried', about);
    else
      logger.error(
        'workflow message was rejected and will be retried; later messages from this workflow wait for it',
        about,
      );
  }
}

function toPendingPublish({ message }: TakenOutgoing): PendingPublish {
  const prepared = preparedMessage(message);
  return {
    kind: 'message',
    topic: message.topic,
    message: prepared.message,
    isRelayed: true,
    receipt: undefined,
  };
}

function groupByWorkflow(claimed: readonly TakenOutgoing[]): ReadonlyMap<string, TakenOutgoing[]> {
  const groups = new Map<string, TakenOutgoing[]>();
  for (const row of claimed) {
    const text = workflowKeyString(row.key);
    const group = groups.get(text);
    if (group === undefined) groups.set(text, [row]);
    else group.push(row);
  }
  return groups;
}
