// Keeps a partition in order when its previous worker has left a transaction open. The broker withholds the inputs of that
// transaction, but delivers the later ones. The gate drops those and rewinds, until nothing is missing before the first one.
// Cumulative acknowledgements would withhold nothing, but the broker lets them commit beside the individual ones of 1.1.0.
import { Alarm } from '../../core/base/timers.js';
import { sleep } from '../../core/base/waits.js';
import { compareMessageIds, type MessageId } from '../../core/message/message-id.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { Subscription } from '../../ports/transport.js';
import type { TimedCalls } from '../base/timed-calls.js';
import { isNonPersistent } from '../state/non-persistent-messages.js';
import type { TopicConnections } from '../state/topic-connections.js';

const REWIND_INTERVAL_MS = 1_000;
/** The broker aborts a transaction somewhat after its timeout. */
const ABORT_MARGIN_MS = 5_000;
/** Other partitions arrive through the same calls, so receiving is slowed down instead of stopped. */
const PAUSE_AFTER_DROP_MS = 1;
const OVERDUE_WARNING =
  'an earlier message of the partition is unacknowledged but was not delivered; continuing without it';

export interface TakeoverGateOptions {
  readonly handler: string;
  readonly transactionTimeoutMs: number;
  readonly subscription: Pick<Subscription, 'receive' | 'redeliver' | 'markDeletePosition'>;
  readonly connections: TopicConnections;
  readonly calls: TimedCalls;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** One partition, from its first message until this worker loses it. */
interface Takeover {
  /** By then, a transaction from before the takeover has ended. A gap that remains has another cause. */
  readonly deadlineMs: number;
  readonly rewindAlarm: Alarm;
  lastDropped: ReceivedMessage | undefined;
  /** Whether the latest rewind came after the deadline. Messages from before it may have been prefetched long ago. */
  isOverdue: boolean;
  isOpen: boolean;
}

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
      if (await this.#mayStartWith(message.id, takeover)) {
        takeover.isOpen = true;
        takeover.lastDropped = undefined;
        takeover.rewindAlarm.close();
        return message;
      }
      if (this.#isClosed) return undefined;
      takeover.lastDropped = message;
      takeover.rewindAlarm.ensureSet(REWIND_INTERVAL_MS);
      await sleep(clock, PAUSE_AFTER_DROP_MS, signal);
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
      lastDropped: undefined,
      isOverdue: false,
      isOpen: false,
    };
    this.#takeoverByTopic.set(topic, takeover);
    return takeover;
  }

  async #mayStartWith(id: MessageId, { lastDropped, isOverdue }: Takeover): Promise<boolean> {
    const { subscription, calls, logger, handler } = this.#options;
    // A non-persistent topic cannot deliver a dropped message again.
    if (isNonPersistent(id)) return true;
    // Only a rewind returns the dropped messages.
    if (lastDropped !== undefined && compareMessageIds(id, lastDropped.id) > 0) return false;
    if (isOverdue) {
      logger.warn(OVERDUE_WARNING, { handler, topic: id.topic });
      return true;
    }
    return calls
      .run('reading the acknowledged position', async () => subscription.markDeletePosition?.(id.topic))
      .then(
        (acknowledged) => acknowledged === undefined || !hasGap(acknowledged, id.firstChunk ?? id),
        () => false,
      );
  }

  #rewind(takeover: Takeover): void {
    const { subscription, connections, calls, clock } = this.#options;
    const { lastDropped, rewindAlarm, deadlineMs } = takeover;
    if (lastDropped === undefined || !connections.isConnected(lastDropped)) return;
    takeover.isOverdue = clock.elapsedMs() >= deadlineMs;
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
