// Finds out when sealed segments are drained. To keep key order, a segment gets no permits until the subscription has
// acknowledged all older segments that share keys with it. Every worker decides this alone, from the broker's backlog.
import { TransportError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { comparePositions } from '../../../core/client/entry-order.js';
import type { Timer } from '../../../ports/clock.js';
import { OperationStallTracker } from '../../../ports/operation-stall-tracker.js';
import { peekEntryMetadata } from '../cluster/peek-entry.js';
import type { SegmentSource } from '../cluster/segment-source.js';
import { mayHoldEarlierMessagesOfKeys, type Segment } from '../cluster/segments.js';
import type { WireContext } from '../cluster/wire-context.js';
import type { ConsumerSpec } from './subscribe-command.js';
import type { TopicConsumer } from './topic-consumer.js';
import type { TopicConsumers } from './topic-consumers.js';

/** The broker announces a drained segment only to consumers that were attached before, so the backlog is polled. */
const BACKLOG_POLL_INTERVAL_MS = { min: 50, max: seconds(2) } as const;
/** A backlog that has not shrunk for this long is reported, if newer messages wait behind it. */
const BACKLOG_STALL_THRESHOLD_MS = seconds(5);
/** A migration seals the classic topic in the layout before it rejects publishes, so an empty backlog is not yet final. */
const MIGRATION_LATE_PUBLISH_GRACE_MS = seconds(10);

export interface SegmentGateDependencies {
  readonly source: SegmentSource;
  readonly consumers: TopicConsumers;
  /** Called when a withheld consumer may request messages. */
  readonly onConsumerReleased: (consumer: TopicConsumer) => void;
  /** Called when `isSegmentFinished` has changed for a segment. */
  readonly onSegmentFinished: () => void;
}

interface SealedSegment {
  readonly stall: OperationStallTracker;
  readonly firstSeenMs: number;
  /** The last backlog, and when it was first seen. */
  lastBacklogChange: { readonly backlog: number | undefined; readonly atMs: number };
  /** `finished` adds that this consumer expects no more receipts. */
  state: 'draining' | 'drained' | 'finished';
  pollTimer: Timer | undefined;
  /** The first unacknowledged message when it was last examined, and its delivery time or 0. */
  blocker?: { readonly message: string; readonly deliverAtMs: number };
}

export class SegmentGate {
  readonly #context: WireContext;
  readonly #spec: ConsumerSpec;
  readonly #deps: SegmentGateDependencies;
  /** By identity. */
  readonly #sealedSegments = new Map<string, SealedSegment>();
  readonly #requiresKeyOrder: boolean;

  constructor(context: WireContext, spec: ConsumerSpec, deps: SegmentGateDependencies) {
    this.#context = context;
    this.#spec = spec;
    this.#deps = deps;
    // A reader acknowledges nothing, so its backlog never shrinks.
    this.#requiresKeyOrder = spec.type !== 'shared' && spec.isUnordered !== true && spec.startOf === undefined;
  }

  /** Whether the consumer of this topic must not request messages yet. */
  mustWaitForOlderSegments(topic: string): boolean {
    const { source } = this.#deps;
    const segment = this.#requiresKeyOrder ? source.findSegment(topic) : undefined;
    const isDraining = (older: Segment): boolean =>
      (this.#sealedSegments.get(older.identity)?.state ?? 'draining') === 'draining';
    return (
      segment !== undefined &&
      source.segmentsOfTopic(topic).some((older) => mayHoldEarlierMessagesOfKeys(older, segment) && isDraining(older))
    );
  }

  /** Whether the topic is a segment that needs no consumer any more. */
  isSegmentFinished(topic: string): boolean {
    const segment = this.#deps.source.findSegment(topic);
    return segment !== undefined && this.#sealedSegments.get(segment.identity)?.state === 'finished';
  }

  /** @throws TransportError NOT_SUPPORTED if a transactional consumer would receive messages from before a migration. */
  async checkNoPreMigrationBacklog(): Promise<void> {
    if (this.#spec.transactionalAcks !== true) return;
    for (const { name, brokerName, isLegacy } of this.#deps.source.segmentsPerTopic().flat()) {
      if (!isLegacy || ((await this.#deps.consumers.get(name)?.fetchBacklogEntryCount()) ?? 0) === 0) continue;
      const problem = `subscription "${this.#spec.subscription}" has a backlog in ${brokerName} from before the migration`;
      const text = `${problem}, which a scalable transaction cannot acknowledge; run the handler without "transactional" until it is empty`;
      throw new TransportError('NOT_SUPPORTED', text, { retriable: false });
    }
  }

  /** Call after each change of a layout. */
  onLayoutChanged(): void {
    if (this.#spec.startOf !== undefined) return;
    const sealed = this.#deps.source
      .segmentsPerTopic()
      .flat()
      .filter(({ isSealed }) => isSealed);
    const current = new Set(sealed.map(({ identity }) => identity));
    for (const identity of this.#sealedSegments.keys()) if (!current.has(identity)) this.#untrackSegment(identity);
    for (const segment of sealed) if (!this.#sealedSegments.has(segment.identity)) this.#trackSealedSegment(segment);
    this.#releaseSuccessors();
  }

  close(): void {
    for (const identity of this.#sealedSegments.keys()) this.#untrackSegment(identity);
  }

  #trackSealedSegment(segment: Segment): void {
    const { options, reports } = this.#context;
    const nowMs = options.clock.now();
    const sealed: SealedSegment = {
      stall: new OperationStallTracker(reports, {
        kind: 'unacked-limit',
        topic: segment.name,
        subscription: this.#spec.subscription,
      }),
      firstSeenMs: nowMs,
      lastBacklogChange: { backlog: undefined, atMs: nowMs },
      state: 'draining',
      pollTimer: undefined,
    };
    this.#sealedSegments.set(segment.identity, sealed);
    void this.#pollBacklog(segment, sealed);
  }

  #untrackSegment(identity: string): void {
    const sealed = this.#sealedSegments.get(identity);
    sealed?.pollTimer?.cancel();
    sealed?.stall.clear();
    this.#sealedSegments.delete(identity);
  }

  async #pollBacklog(segment: Segment, sealed: SealedSegment): Promise<void> {
    const { clock } = this.#context.options;
    const isCurrent = (): boolean => this.#sealedSegments.get(segment.identity) === sealed;
    const consumer = this.#deps.consumers.get(segment.name);
    const isFinal = this.#isBacklogFinal(segment, sealed, consumer);
    // A disconnected consumer reports its own stall.
    const backlog = await backlogOf(consumer, isFinal).catch(() => undefined);
    if (backlog !== sealed.lastBacklogChange.backlog) sealed.lastBacklogChange = { backlog, atMs: clock.now() };
    const idleMs = clock.now() - sealed.lastBacklogChange.atMs;
    const isStuck = consumer !== undefined && (backlog ?? 0) > 0 && idleMs >= BACKLOG_STALL_THRESHOLD_MS;
    const problem = isStuck
      ? await this.#diagnoseStuckSegment(segment, sealed, consumer).catch(() => undefined)
      : undefined;
    if (!isCurrent()) return;
    if (problem === undefined) sealed.stall.clear();
    else sealed.stall.set(problem);
    if (backlog === 0 && isFinal) {
      sealed.state = 'drained';
      this.#releaseSuccessors();
      // A classic topic keeps its consumer until the broker removes it, in case a late publish still arrives.
      if (segment.isLegacy) return;
      if (consumer?.hasNoPendingAcks === true) {
        sealed.state = 'finished';
        this.#deps.onSegmentFinished();
        return;
      }
    }
    const waitMs = this.#requiresKeyOrder
      ? Math.min(BACKLOG_POLL_INTERVAL_MS.max, Math.max(BACKLOG_POLL_INTERVAL_MS.min, idleMs / 4))
      : BACKLOG_POLL_INTERVAL_MS.max;
    sealed.pollTimer = clock.setTimer(waitMs, () => void this.#pollBacklog(segment, sealed));
  }

  #isBacklogFinal(segment: Segment, { firstSeenMs }: SealedSegment, consumer: TopicConsumer | undefined): boolean {
    if (!segment.isLegacy || consumer?.hasReachedEnd === true) return true;
    return (
      this.#context.options.clock.now() - Math.min(firstSeenMs, segment.sealedAtMs ?? Infinity) >=
      MIGRATION_LATE_PUBLISH_GRACE_MS
    );
  }

  #releaseSuccessors(): void {
    for (const consumer of this.#deps.consumers.values()) {
      if (!consumer.isWaitingForOlderSegments || this.mustWaitForOlderSegments(consumer.topic)) continue;
      consumer.isWaitingForOlderSegments = false;
      this.#deps.onConsumerReleased(consumer);
    }
  }

  /** Undefined if the segment waits for an older one itself, or if no message waits for it. */
  async #diagnoseStuckSegment(
    segment: Segment,
    sealed: SealedSegment,
    consumer: TopicConsumer,
  ): Promise<Error | undefined> {
    if (!this.#requiresKeyOrder || consumer.isWaitingForOlderSegments) return undefined;
    const { source, consumers } = this.#deps;
    const successors = source
      .segmentsOfTopic(segment.name)
      .filter((newer) => mayHoldEarlierMessagesOfKeys(segment, newer));
    const backlogs = await Promise.all(
      successors.map(async ({ name }) => consumers.get(name)?.fetchBacklogEntryCount()),
    );
    const waiting = backlogs.reduce<number>((sum, backlog) => sum + (backlog ?? 0), 0);
    if (waiting === 0) return undefined;
    const { last, markDeletePosition: acknowledged = { ledgerId: -1, entryId: -1 } } =
      await consumer.fetchReportedLastMessage();
    const { ledgerId, entryId } = acknowledged;
    // Only within the last ledger is the next entry certain to exist.
    const message =
      ledgerId === last?.ledgerId ? `message ${ledgerId}:${entryId + 1}` : `the message after ${ledgerId}:${entryId}`;
    if (sealed.blocker?.message !== message) {
      const reader = { topic: segment.brokerName, subscription: this.#spec.subscription };
      const start = { ledgerId, entryId: entryId + 1 };
      const metadata = await peekEntryMetadata(this.#context, reader, start).catch(() => undefined);
      if (metadata !== undefined) sealed.blocker = { message, deliverAtMs: metadata.deliverAtTime ?? 0 };
    }
    const deliverAtMs = sealed.blocker?.message === message ? sealed.blocker.deliverAtMs : 0;
    const isDelayed = deliverAtMs > this.#context.options.clock.now();
    const state = isDelayed ? `delayed until ${new Date(deliverAtMs).toISOString()}` : 'unacknowledged';
    const remedy = isDelayed
      ? 'wait, or run the handler without "ordering" until then'
      : 'fix its failure or dead-letter it';
    return new Error(
      `${message} in the sealed segment ${segment.brokerName} is ${state} and holds up ${waiting} entries in newer segments; ${remedy}`,
    );
  }
}

/** Fetches a sealed segment's backlog. Chunks that this call discards still count. */
async function backlogOf(consumer: TopicConsumer | undefined, isFinal: boolean): Promise<number | undefined> {
  if (consumer === undefined) return undefined;
  const backlog = await consumer.fetchBacklogEntryCount();
  if (isFinal && backlog !== undefined && backlog > 0) await discardCutOffChunks(consumer, backlog);
  return backlog;
}

/**
 * A seal can cut a chunked message short. Its publish was not confirmed, and its producer sends it whole to a successor.
 * The stored chunks would block the successors, so they are acknowledged once they are the segment's entire backlog.
 */
async function discardCutOffChunks(consumer: TopicConsumer, backlog: number): Promise<void> {
  const chunks = consumer.unfinishedChunks;
  if (chunks.unfinishedEntries().length < backlog) return;
  // A cumulative acknowledgement may have removed some of these entries from the backlog.
  const acknowledged = (await consumer.fetchMarkDeletePosition()) ?? { ledgerId: -1, entryId: -1 };
  const inBacklog = chunks.unfinishedEntries().filter((entry) => comparePositions(entry, acknowledged) > 0);
  if (inBacklog.length === backlog) chunks.discardUnfinished();
}
