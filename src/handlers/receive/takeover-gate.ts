// Keeps a partition in order when its previous worker has left a transaction open. The broker withholds the inputs of that
// transaction, but delivers the later ones. The gate drops those, holds the partition and samples its first message, until
// nothing is missing before it.
// Cumulative acknowledgements would withhold nothing, but the broker lets them commit beside the individual ones of 1.1.0.
import { Alarm } from '../../core/base/async/timers.js';
import { sleep } from '../../core/base/async/waits.js';
import { compareMessageIds, type MessageId } from '../../core/message/message-id.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { TopicHold } from '../../ports/prefetch-control.js';
import type { Subscription } from '../../ports/transport.js';
import type { TimedCalls } from '../base/timed-calls.js';
import type { DeliveryRegistry } from '../state/delivery-registry.js';
import { isNonPersistent } from '../state/non-persistent-messages.js';
import type { TopicConnections } from '../state/topic-connections.js';

const REWIND_INTERVAL_MS = 1_000;
/** The broker aborts a transaction somewhat after its timeout. */
const ABORT_MARGIN_MS = 5_000;
/** For a transport that cannot hold one topic. Other partitions arrive through the same calls, so receiving goes on. */
const PAUSE_AFTER_DROP_MS = 1;
const OVERDUE_WARNING =
  'an earlier message of the partition is unacknowledged but was not delivered; continuing without it';

export interface TakeoverGateOptions {
  readonly handler: string;
  readonly transactionTimeoutMs: number;
  readonly subscription: Pick<Subscription, 'receive' | 'redeliver' | 'markDeletePosition' | 'prefetchControl'>;
  readonly registry: Pick<DeliveryRegistry, 'hasEntryStartedProcessing'>;
  readonly connections: TopicConnections;
  readonly calls: TimedCalls;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** One partition, from its first message until this worker loses it. */
interface Takeover {
  /** By then, a transaction from before the takeover has ended. A gap that remains has another cause. */
  deadlineMs: number;
  readonly rewindAlarm: Alarm;
  firstDroppedId: MessageId | undefined;
  lastDropped: ReceivedMessage | undefined;
  hold: TopicHold | undefined;
  /** Whether the latest rewind came after the deadline. Messages from before it may have been prefetched long ago. */
  isOverdue: boolean;
  isOpen: boolean;
}

/**
 * - `resubscribe`: nothing is missing any more. But the broker's abort rewinds its cursor without ending a read in
 *   progress, and that read then moves the cursor past the dropped messages. A new consumer has no such read.
 */
type Verdict = 'open' | 'drop' | 'resubscribe';

export class TakeoverGate implements Pick<Subscription, 'receive'> {
  readonly #options: TakeoverGateOptions;
  readonly #takeoverByTopic: Map<string, Takeover> = new Map();
  #isClosed = false;

  constructor(options: TakeoverGateOptions) {
    this.#options = options;
  }

  async receive(signal: AbortSignal): Promise<ReceivedMessage | undefined> {
    const { subscription, connections, clock } = this.#options;
    for (;;) {
      const message = await subscription.receive(signal);
      // The receiver drops the messages of a lost connection.
      if (message === undefined || connections.isFromLostConnection(message)) return message;
      const takeover = this.#takeoverOf(message.id.topic);
      if (takeover.isOpen) return message;
      const verdict = await this.#judge(message.id, takeover);
      if (this.#isClosed) return undefined;
      // The partition was lost meanwhile, and the broker delivers the message again.
      if (this.#takeoverByTopic.get(message.id.topic) !== takeover) continue;
      if (verdict === 'open') {
        takeover.isOpen = true;
        takeover.lastDropped = undefined;
        takeover.rewindAlarm.close();
        takeover.hold?.release();
        return message;
      }
      this.#drop(message, takeover);
      if (takeover.hold === undefined) await sleep(clock, PAUSE_AFTER_DROP_MS, signal);
      else if (verdict === 'resubscribe') takeover.hold.resubscribe();
    }
  }

  /** A standby can become active again on the same connection, so its number does not show every takeover. */
  connectionLost(topic: string): void {
    this.#takeoverByTopic.get(topic)?.rewindAlarm.close();
    this.#takeoverByTopic.delete(topic);
  }

  close(): void {
    this.#isClosed = true;
    for (const { rewindAlarm } of this.#takeoverByTopic.values()) rewindAlarm.close();
  }

  #takeoverOf(topic: string): Takeover {
    const { clock, transactionTimeoutMs } = this.#options;
    const known = this.#takeoverByTopic.get(topic);
    if (known !== undefined) return known;
    const takeover: Takeover = {
      deadlineMs: clock.elapsedMs() + transactionTimeoutMs + ABORT_MARGIN_MS,
      rewindAlarm: new Alarm(clock, () => this.#rewind(takeover)),
      firstDroppedId: undefined,
      lastDropped: undefined,
      hold: undefined,
      isOverdue: false,
      isOpen: false,
    };
    this.#takeoverByTopic.set(topic, takeover);
    return takeover;
  }

  async #judge(id: MessageId, takeover: Takeover): Promise<Verdict> {
    const { registry, logger, handler, clock } = this.#options;
    const { firstDroppedId, lastDropped, isOverdue } = takeover;
    // A non-persistent topic cannot deliver a dropped message again.
    if (isNonPersistent(id)) return 'open';
    // Only a rewind returns the dropped messages.
    if (lastDropped !== undefined && compareMessageIds(id, lastDropped.id) > 0) return 'drop';
    if (await this.#lacksEarlierEntry(id)) {
      if (!isOverdue) return 'drop';
      logger.warn(OVERDUE_WARNING, { handler, topic: id.topic });
      return 'open';
    }
    if (id.batchIndex <= 0 || registry.hasEntryStartedProcessing(id)) {
      return takeover.hold === undefined ? 'open' : 'resubscribe';
    }
    // The broker does not say whether the start of a producer batch is committed or withheld. A new consumer would have
    // to wait again, so this one starts after a rewind that follows the abort.
    if (firstDroppedId !== undefined && compareMessageIds(id, firstDroppedId) < 0) {
      takeover.deadlineMs = clock.elapsedMs();
    }
    return isOverdue ? 'open' : 'drop';
  }

  #lacksEarlierEntry(id: MessageId): Promise<boolean> {
    const { subscription, calls } = this.#options;
    return calls
      .run('reading the acknowledged position', async () => subscription.markDeletePosition?.(id.topic))
      .then(
        (acknowledged) => acknowledged !== undefined && hasGap(acknowledged, id.firstChunk ?? id),
        () => true,
      );
  }

  #drop(message: ReceivedMessage, takeover: Takeover): void {
    const { subscription, logger, handler } = this.#options;
    const { topic } = message.id;
    if (takeover.firstDroppedId === undefined) {
      logger.info('the partition waits, because a transaction of its previous worker may be open', { handler, topic });
    }
    takeover.firstDroppedId ??= message.id;
    takeover.lastDropped = message;
    takeover.hold = subscription.prefetchControl?.holdTopic?.(topic);
    takeover.rewindAlarm.ensureSet(REWIND_INTERVAL_MS);
  }

  #rewind(takeover: Takeover): void {
    const { subscription, connections, calls, clock } = this.#options;
    const { lastDropped, rewindAlarm, deadlineMs, hold } = takeover;
    if (lastDropped === undefined || !connections.isConnected(lastDropped)) return;
    takeover.isOverdue = clock.elapsedMs() >= deadlineMs;
    if (hold !== undefined) return hold.sample();
    calls
      .run('asking for redelivery', () => subscription.redeliver([lastDropped.id]))
      .catch(() => rewindAlarm.ensureSet(REWIND_INTERVAL_MS));
  }
}

type Position = Pick<MessageId, 'ledgerId' | 'entryId'>;

/** A client cannot tell where a ledger ends, so the first entry of a ledger is taken to follow any earlier ledger. */
function hasGap(acknowledged: Position, first: Position): boolean {
  if (first.ledgerId === acknowledged.ledgerId) return first.entryId > acknowledged.entryId + 1;
  return first.ledgerId > acknowledged.ledgerId && first.entryId > 0;
}
