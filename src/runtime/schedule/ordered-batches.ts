// Combines `ordering` with a batch handler. With `batch.maxMessagesPerKey`, the head of a key queue and the messages behind
// it run as a *group*. A member reaches the handler only after its predecessor, and its result counts only if the
// predecessor's did. The other members return to the key queue without using an attempt.
import { deferred, type Deferred } from '../../core/base/waits.js';
import type { BatchLimits } from '../../core/handler/batch-handler.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { Disposition, RunResult } from '../state/disposition.js';
import { GroupPosition } from '../state/group-position.js';
import type { TopicConnections } from '../state/topic-connections.js';
import type { KeyQueues } from './key-queues.js';

interface KeyGroup {
  readonly key: string;
  readonly head: DeliveryRecord;
  readonly members: KeyGroupMember[];
  readonly finishedMembers: FinishedMember[];
  bytes: number;
  /** Whether a member has a result, so that no message may join. */
  hasResult: boolean;
}

interface KeyGroupMember {
  readonly group: KeyGroup;
  readonly previous: KeyGroupMember | undefined;
  readonly position: GroupPosition;
  /** Whether this message and all before it are being acknowledged. Acknowledgements reach the broker in order. */
  readonly isAcknowledging: Deferred<boolean>;
  /** Whether this message and all before it are settled. */
  readonly isSettled: Deferred<boolean>;
}

export interface FinishedMember {
  readonly record: DeliveryRecord;
  readonly disposition: Disposition;
  readonly index: number;
}

export class OrderedBatches {
  /** Called when a message starts to wait behind its key's head. */
  onBacklog: () => void = () => undefined;
  readonly #limits: BatchLimits;
  readonly #maxPerKey: number;
  readonly #keyQueues: KeyQueues;
  readonly #connections: TopicConnections;
  readonly #groups = new Map<string, KeyGroup>();
  readonly #members = new Map<DeliveryRecord, KeyGroupMember>();
  /** The groups whose key queue may have a message that can join. */
  readonly #openGroups = new Set<KeyGroup>();

  constructor(limits: BatchLimits, keyQueues: KeyQueues, connections: TopicConnections) {
    this.#limits = limits;
    this.#maxPerKey = Math.min(limits.maxMessagesPerKey ?? 1, limits.maxMessages);
    this.#keyQueues = keyQueues;
    this.#connections = connections;
  }

  get hasOpenGroup(): boolean {
    return this.#openGroups.size > 0;
  }

  /** Whether waiting for a fuller batch is pointless, or would delay messages that cannot join it. */
  cannotWait(record: DeliveryRecord): boolean {
    const keyQueues = this.#keyQueues;
    if (keyQueues.countBehind(record) > 0) return true;
    if (!keyQueues.isOrderedByPartition || keyQueues.size < this.#connections.connectedPartitions.length) return false;
    return this.#maxPerKey === 1 || [...this.#groups.values()].every((group) => !this.#canGrow(group));
  }

  positionOf(record: DeliveryRecord): GroupPosition | undefined {
    return this.#members.get(record)?.position;
  }

  /** Call when the head of a key queue gets a slot. */
  onHeadStarted(head: DeliveryRecord): void {
    const key = this.#maxPerKey > 1 ? this.#keyQueues.keyOf(head) : undefined;
    if (key === undefined) return;
    const group: KeyGroup = { key, head, members: [], finishedMembers: [], bytes: 0, hasResult: false };
    this.#groups.set(key, group);
    this.#openGroups.add(group);
    this.#join(group, head);
  }

  /** Call when a message has entered a key queue behind its head. */
  onQueuedBehindHead(record: DeliveryRecord): void {
    const group = this.#groups.get(this.#keyQueues.keyOf(record) ?? '');
    if (group !== undefined) this.#openGroups.add(group);
    this.onBacklog();
  }

  /** Removes a message from its key queue that can join a group. It must start at once. */
  takeNextGroupMember(nowMs: number): DeliveryRecord | undefined {
    for (const group of this.#openGroups) {
      const fits = ({ pending, dueMs, payloadBytes }: DeliveryRecord): boolean =>
        pending === undefined && dueMs <= nowMs && group.bytes + payloadBytes <= this.#limits.maxBytes;
      const follower = this.#canGrow(group) ? this.#keyQueues.takeNext(group.key, fits) : undefined;
      if (follower !== undefined) return this.#join(group, follower);
      this.#openGroups.delete(group);
    }
    return undefined;
  }

  /** Withholds a member's result until it may be settled, and discards it if an earlier member has failed. */
  inOrder(record: DeliveryRecord, result: RunResult | Promise<RunResult>): RunResult | Promise<RunResult> {
    const member = this.#members.get(record);
    return member === undefined ? result : awaitPredecessors(member, result);
  }

  /** @returns the members in key order once all have finished, none before that, or undefined without a group. */
  finish(record: DeliveryRecord, disposition: Disposition): readonly FinishedMember[] | undefined {
    const member = this.#members.get(record);
    if (member === undefined) return undefined;
    const { group, previous } = member;
    const isSettled = disposition.kind === 'settled' && (previous?.isSettled.promise ?? true);
    member.isAcknowledging.resolve(isSettled);
    member.isSettled.resolve(isSettled);
    this.#members.delete(record);
    group.hasResult = true;
    group.finishedMembers.push({ record, disposition, index: member.position.index });
    if (group.finishedMembers.length < group.members.length) return [];
    this.#groups.delete(group.key);
    return group.finishedMembers.sort((a, b) => a.index - b.index);
  }

  #canGrow({ head, members, hasResult }: KeyGroup): boolean {
    const limit = Math.min(this.#maxPerKey, head.maxBatchSize ?? Infinity);
    return !hasResult && members.length < limit && members[0]?.position.lastBatchCall === undefined;
  }

  #join(group: KeyGroup, record: DeliveryRecord): DeliveryRecord {
    const previous = group.members.at(-1);
    const position = new GroupPosition(previous?.position);
    const member: KeyGroupMember = { group, previous, position, isAcknowledging: deferred(), isSettled: deferred() };
    group.members.push(member);
    group.bytes += record.payloadBytes;
    this.#members.set(record, member);
    return record;
  }
}

async function awaitPredecessors(member: KeyGroupMember, running: RunResult | Promise<RunResult>): Promise<RunResult> {
  const { group, previous, position } = member;
  const result = await running;
  group.hasResult = true;
  if (typeof result === 'string') return result;
  const onlyAcknowledges = result.kind === 'skip' || (result.kind === 'success' && result.messages.length === 0);
  if (previous !== undefined) {
    // A member that did not reach the handler must not wait, because its predecessor may be waiting for it to finish.
    if (position.lastBatchCall === undefined) return 'postponed';
    if (!(await (onlyAcknowledges ? previous.isAcknowledging : previous.isSettled).promise)) return 'postponed';
    // The predecessor was dead-lettered, so the handler may have stopped there without trying this message.
    if (!previous.position.isHandled && result.kind.startsWith('retry')) return 'postponed';
  }
  if (onlyAcknowledges) member.isAcknowledging.resolve(true);
  return result;
}
