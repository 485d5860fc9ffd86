// Combines `ordering` with a batch handler. With `batch.maxMessagesPerKey`, the head of a key queue and the messages behind
// it run as a *group*. A member reaches the handler only after its predecessor, and its result counts only if the
// predecessor's did. The other members return to the key queue without using an attempt.
import { deferred, type Deferred } from '../../core/base/waits.js';
import type { BatchLimits } from '../../core/handler/batch-handler.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { Disposition, RunResult } from '../state/disposition.js';
import { KeyGroupPosition } from '../state/key-group-position.js';
import type { TopicConnections } from '../state/topic-connections.js';
import type { KeyQueues } from './key-queues.js';

interface KeyGroup {
  readonly key: string;
  readonly head: DeliveryRecord;
  readonly members: KeyGroupMember[];
  readonly finishedMembers: FinishedGroupMember[];
  totalPayloadBytes: number;
  /** Whether a member has a result, so that no message may join. */
  hasAnyMemberResult: boolean;
}

interface KeyGroupMember {
  readonly group: KeyGroup;
  readonly previous: KeyGroupMember | undefined;
  readonly position: KeyGroupPosition;
  /** Whether this message and all before it are being acknowledged. Acknowledgements reach the broker in order. */
  readonly ackStartedDeferred: Deferred<boolean>;
  /** Whether this message and all before it are settled. */
  readonly settledDeferred: Deferred<boolean>;
}

export interface FinishedGroupMember {
  readonly record: DeliveryRecord;
  readonly disposition: Disposition;
  readonly indexInGroup: number;
}

export class OrderedBatches {
  /** Called when a message starts to wait behind its key's head. */
  onMessageQueued: () => void = () => undefined;
  readonly #limits: BatchLimits;
  readonly #maxMessagesPerKey: number;
  readonly #keyQueues: KeyQueues;
  readonly #connections: TopicConnections;
  readonly #groupByKey = new Map<string, KeyGroup>();
  readonly #memberByRecord = new Map<DeliveryRecord, KeyGroupMember>();
  /** The groups whose key queue may have a message that can join. */
  readonly #joinableGroups = new Set<KeyGroup>();

  constructor(limits: BatchLimits, keyQueues: KeyQueues, connections: TopicConnections) {
    this.#limits = limits;
    this.#maxMessagesPerKey = Math.min(limits.maxMessagesPerKey ?? 1, limits.maxMessages);
    this.#keyQueues = keyQueues;
    this.#connections = connections;
  }

  get hasJoinableGroup(): boolean {
    return this.#joinableGroups.size > 0;
  }

  /** Whether waiting for a fuller batch is pointless, or would delay messages that cannot join it. */
  shouldFlushBatchNow(record: DeliveryRecord): boolean {
    const keyQueues = this.#keyQueues;
    if (keyQueues.countQueuedBehind(record) > 0) return true;
    if (!keyQueues.isOrderedByPartition || keyQueues.activeKeyCount < this.#connections.connectedPartitions.length)
      return false;
    return this.#maxMessagesPerKey === 1 || [...this.#groupByKey.values()].every((group) => !this.#canAddMember(group));
  }

  groupPositionOf(record: DeliveryRecord): KeyGroupPosition | undefined {
    return this.#memberByRecord.get(record)?.position;
  }

  /** Call when the head of a key queue gets a slot. */
  onHeadStarted(head: DeliveryRecord): void {
    const key = this.#maxMessagesPerKey > 1 ? this.#keyQueues.keyOf(head) : undefined;
    if (key === undefined) return;
    const group: KeyGroup = {
      key,
      head,
      members: [],
      finishedMembers: [],
      totalPayloadBytes: 0,
      hasAnyMemberResult: false,
    };
    this.#groupByKey.set(key, group);
    this.#joinableGroups.add(group);
    this.#addMember(group, head);
  }

  /** Call when a message has entered a key queue behind its head. */
  onQueuedBehindHead(record: DeliveryRecord): void {
    const group = this.#groupByKey.get(this.#keyQueues.keyOf(record) ?? '');
    if (group !== undefined) this.#joinableGroups.add(group);
    this.onMessageQueued();
  }

  /** Removes a message from its key queue that can join a group. It must start at once. */
  takeNextGroupMember(nowMs: number): DeliveryRecord | undefined {
    for (const group of this.#joinableGroups) {
      const fits = ({ pending, dueMs, payloadBytes }: DeliveryRecord): boolean =>
        pending === undefined && dueMs <= nowMs && group.totalPayloadBytes + payloadBytes <= this.#limits.maxBytes;
      const follower = this.#canAddMember(group) ? this.#keyQueues.takeNext(group.key, fits) : undefined;
      if (follower !== undefined) return this.#addMember(group, follower);
      this.#joinableGroups.delete(group);
    }
    return undefined;
  }

  /** Withholds a member's result until it may be settled, and discards it if an earlier member has failed. */
  awaitResultInKeyOrder(
    record: DeliveryRecord,
    result: RunResult | Promise<RunResult>,
  ): RunResult | Promise<RunResult> {
    const member = this.#memberByRecord.get(record);
    return member === undefined ? result : awaitPredecessors(member, result);
  }

  /** @returns the members in key order once all have finished, none before that, or undefined without a group. */
  finishGroupMember(record: DeliveryRecord, disposition: Disposition): readonly FinishedGroupMember[] | undefined {
    const member = this.#memberByRecord.get(record);
    if (member === undefined) return undefined;
    const { group, previous } = member;
    const isSettled = disposition.kind === 'settled' && (previous?.settledDeferred.promise ?? true);
    member.ackStartedDeferred.resolve(isSettled);
    member.settledDeferred.resolve(isSettled);
    this.#memberByRecord.delete(record);
    group.hasAnyMemberResult = true;
    group.finishedMembers.push({ record, disposition, indexInGroup: member.position.index });
    if (group.finishedMembers.length < group.members.length) return [];
    this.#groupByKey.delete(group.key);
    return group.finishedMembers.sort((a, b) => a.indexInGroup - b.indexInGroup);
  }

  #canAddMember({ head, members, hasAnyMemberResult }: KeyGroup): boolean {
    const limit = Math.min(this.#maxMessagesPerKey, head.maxBatchSize ?? Infinity);
    return !hasAnyMemberResult && members.length < limit && members[0]?.position.lastBatchHandlerCall === undefined;
  }

  #addMember(group: KeyGroup, record: DeliveryRecord): DeliveryRecord {
    const previous = group.members.at(-1);
    const position = new KeyGroupPosition(previous?.position);
    const member: KeyGroupMember = {
      group,
      previous,
      position,
      ackStartedDeferred: deferred(),
      settledDeferred: deferred(),
    };
    group.members.push(member);
    group.totalPayloadBytes += record.payloadBytes;
    this.#memberByRecord.set(record, member);
    return record;
  }
}

async function awaitPredecessors(member: KeyGroupMember, running: RunResult | Promise<RunResult>): Promise<RunResult> {
  const { group, previous, position } = member;
  const result = await running;
  group.hasAnyMemberResult = true;
  if (typeof result === 'string') return result;
  const onlyAcknowledges = result.kind === 'skip' || (result.kind === 'success' && result.messages.length === 0);
  if (previous !== undefined) {
    // A member that did not reach the handler must not wait, because its predecessor may be waiting for it to finish.
    if (position.lastBatchHandlerCall === undefined) return 'postponed';
    if (!(await (onlyAcknowledges ? previous.ackStartedDeferred : previous.settledDeferred).promise))
      return 'postponed';
    // The predecessor was dead-lettered, so the handler may have stopped there without trying this message.
    if (!previous.position.hasSucceededOrSkipped && result.kind.startsWith('retry')) return 'postponed';
  }
  if (onlyAcknowledges) member.ackStartedDeferred.resolve(true);
  return result;
}
