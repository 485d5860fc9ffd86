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
import type { ActivationParts } from './activation-parts.js';
import { keyText } from '../events/workflow-ids.js';

/** Rows claimed per round. */
const LIMIT = 100;
/** Stop claiming until the next retry once this many workflows are skipped or this many rows are waiting. */
const MAX_WAITING = 1_000;
/** Delay before retrying failed messages. */
const RETRY_MS = seconds(5);

export interface RelayOptions {
  readonly parts: Pick<ActivationParts, 'store' | 'clock' | 'logger' | 'owner' | 'leaseMs'>;
  readonly stalls?: StallReporter;
  readonly publish: (pending: PendingPublish) => Promise<PublishFailure | undefined>;
}

/** The publish result for one workflow's rows. */
interface PublishResult {
  readonly rows: readonly TakenOutgoing[];
  /** Number of leading rows that were published. */
  readonly sent: number;
  /** Why the next row failed. Undefined if all were published or the lease expired. */
  readonly stop?: 'topic-unavailable' | PublishFailure['kind'] | undefined;
}

export class Relay {
  readonly #options: RelayOptions;
  /** Ids of messages that are published but still in the store. */
  readonly #published: Set<string> = new Set();
  /** By workflow. */
  readonly #stalls: TopicStalls<string>;
  /** Workflows whose next message has failed since the last retry, by `keyText`. */
  readonly #skipped = new Map<string, WorkflowKey>();
  /** Topics that have accepted no messages since the last retry. */
  readonly #unavailableTopics = new Set<string>();
  #waitingRows = 0;
  #isRetry = false;
  #working: Promise<void> | undefined;
  #hasWork = false;
  #isOpen = true;
  #retry: Timer | undefined;

  constructor(options: RelayOptions) {
    this.#options = options;
    this.#stalls = new TopicStalls(options.stalls ?? { stalled: () => () => undefined });
  }

  /** Checks for messages to publish. */
  wake(): void {
    this.#hasWork = true;
    this.#working ??= this.#work().finally(() => (this.#working = undefined));
  }

  /** Tries all pending messages. Resolves once they are published or have failed. */
  async drain(): Promise<void> {
    this.#tryAll();
    await this.#working;
  }

  close(): void {
    this.#isOpen = false;
    this.#stalls.retain(() => false);
    this.#retry?.cancel();
  }

  #retryLater(): void {
    if (this.#isOpen) this.#retry ??= this.#options.parts.clock.setTimer(RETRY_MS, () => this.#tryAll());
  }

  #tryAll(): void {
    this.#retry?.cancel();
    this.#retry = undefined;
    this.#isRetry = true;
    this.wake();
  }

  async #work(): Promise<void> {
    try {
      while (this.#hasWork && this.#isOpen) {
        this.#hasWork = false;
        await this.#round();
      }
    } catch (error) {
      this.#options.parts.logger.warn('workflow messages could not be published and will be retried', {
        error: toError(error),
      });
      this.#retryLater();
    }
  }

  async #round(): Promise<void> {
    if (this.#isRetry) this.#resetFailures();
    if (this.#skipped.size >= MAX_WAITING || this.#waitingRows >= MAX_WAITING) return;
    const { parts } = this.#options;
    const lease = { owner: parts.owner, nowMs: parts.clock.now(), leaseMs: parts.leaseMs };
    const request = { ...lease, limit: LIMIT, exceptWorkflows: [...this.#skipped.values()] };
    const claimed = await parts.store('claiming outgoing workflow messages', (store) => store.takeOutgoing(request));
    const untilMs = lease.nowMs + lease.leaseMs;
    const results = await Promise.all([...byWorkflow(claimed)].map(([text, rows]) => this.#send(text, rows, untilMs)));
    const sent = results.flatMap((result) => result.rows.slice(0, result.sent)).map(({ messageId }) => messageId);
    if (sent.length > 0) await parts.store('deleting published workflow messages', (store) => store.sent(sent));
    for (const id of sent) this.#published.delete(id);
    this.#trackUnavailableTopics(results);
    if (this.#skipped.size > 0) this.#retryLater();
    const isLate = results.some(({ rows, sent: count, stop }) => count < rows.length && stop === undefined);
    if (claimed.length === LIMIT || isLate) this.#hasWork = true;
    else this.#forgetFinished();
  }

  /** Every row was visited, so a workflow that did not fail is finished or belongs to another worker. */
  #forgetFinished(): void {
    this.#published.clear();
    this.#stalls.retain((workflow) => this.#skipped.has(workflow));
  }

  #resetFailures(): void {
    this.#isRetry = false;
    this.#skipped.clear();
    this.#unavailableTopics.clear();
    this.#waitingRows = 0;
  }

  /** Marks topics that accepted nothing as unavailable, so that they are not tried for every workflow. */
  #trackUnavailableTopics(results: readonly PublishResult[]): void {
    const topics = ({ rows }: PublishResult, from: number, to: number): string[] =>
      rows.slice(from, to).map(({ message }) => message.topic);
    const available = new Set(results.flatMap((result) => topics(result, 0, result.sent)));
    for (const result of results) {
      const { rows, sent, stop } = result;
      if (stop !== 'transient' && stop !== 'topic-rejected' && stop !== 'topic-unavailable') continue;
      this.#waitingRows += rows.length - sent;
      for (const topic of topics(result, sent, sent + 1)) if (!available.has(topic)) this.#unavailableTopics.add(topic);
    }
  }

  /** Publishes until a row fails or the lease expires, after which another worker may claim the rows. */
  async #send(workflow: string, rows: readonly TakenOutgoing[], untilMs: number): Promise<PublishResult> {
    for (const [sent, row] of rows.entries()) {
      if (this.#options.parts.clock.now() >= untilMs) return { rows, sent };
      const stop = this.#unavailableTopics.has(row.message.topic)
        ? 'topic-unavailable'
        : await this.#publish(workflow, row);
      if (stop === undefined) continue;
      this.#skipped.set(workflow, row.key);
      return { rows, sent, stop };
    }
    return { rows, sent: rows.length };
  }

  async #publish(workflow: string, row: TakenOutgoing): Promise<PublishFailure['kind'] | undefined> {
    if (this.#published.has(row.messageId)) return undefined;
    const failure = await this.#options.publish(pendingOf(row));
    if (failure === undefined) this.#published.add(row.messageId);
    else this.#report(row, failure);
    if (failure !== undefined && isOutage(failure)) this.#stalls.set(workflow, failure);
    else this.#stalls.delete(workflow);
    return failure?.kind;
  }

  #report({ key, messageId, message }: TakenOutgoing, failure: PublishFailure): void {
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

function pendingOf({ message }: TakenOutgoing): PendingPublish {
  const prepared = preparedMessage(message);
  return {
    kind: 'message',
    topic: message.topic,
    message: prepared.message,
    isRelayed: true,
    receipt: undefined,
  };
}

function byWorkflow(claimed: readonly TakenOutgoing[]): ReadonlyMap<string, TakenOutgoing[]> {
  const groups = new Map<string, TakenOutgoing[]>();
  for (const row of claimed) {
    const text = keyText(row.key);
    const group = groups.get(text);
    if (group === undefined) groups.set(text, [row]);
    else group.push(row);
  }
  return groups;
}
