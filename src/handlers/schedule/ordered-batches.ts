// Combines `ordering` with a batch handler. With `batch.maxMessagesPerKey`, the head of a key queue and the messages behind
// it run as a *group*. A group belongs to one batch, and its unsettled members return to the key queue together.
import type { BatchLimits } from '../../core/handler/batch-handler.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import type { Disposition } from '../state/disposition.js';
import type { TopicConnections } from '../state/topic-connections.js';
import type { KeyQueues } from './key-queues.js';

interface KeyGroup {
  readonly key: string;
  readonly head: DeliveryRecord;
  readonly members: DeliveryRecord[];
  readonly finishedMembers: FinishedGroupMember[];
  totalPayloadBytes: number;
  /** Whether its batch has started or a member has left, so that no message may join. */
  isClosed: boolean;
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
  readonly #groupByRecord = new Map<DeliveryRecord, KeyGroup>();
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
    if (!keyQueues.isOrderedByPartition || keyQueues.activeKeyCount < this.#connections.connectedPartitions.length) {
      return false;
    }
    return this.#maxMessagesPerKey === 1 || [...this.#groupByKey.values()].every((group) => !this.#canAddMember(group));
  }

  groupKeyOf(record: DeliveryRecord): string | undefined {
    return this.#groupByRecord.get(record)?.key;
  }

  /** Call when a batch is taken. @returns the members of its groups that did not fit, which must not start another batch. */
  closeGroupsOf(batch: readonly DeliveryRecord[]): ReadonlySet<DeliveryRecord> {
    const groups = new Set(batch.flatMap((record) => this.#groupByRecord.get(record) ?? []));
    const leftOut = new Set([...groups].flatMap(({ members }) => members));
    for (const group of groups) group.isClosed = true;
    for (const record of batch) leftOut.delete(record);
    return leftOut;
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
      isClosed: false,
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

  /** @returns the members in key order once all have finished, none before that, or undefined without a group. */
  finishGroupMember(record: DeliveryRecord, disposition: Disposition): readonly FinishedGroupMember[] | undefined {
    const group = this.#groupByRecord.get(record);
    if (group === undefined) return undefined;
    this.#groupByRecord.delete(record);
    group.isClosed = true;
    group.finishedMembers.push({ record, disposition, indexInGroup: group.members.indexOf(record) });
    if (group.finishedMembers.length < group.members.length) return [];
    this.#groupByKey.delete(group.key);
    return group.finishedMembers.sort((a, b) => a.indexInGroup - b.indexInGroup);
  }

  #canAddMember({ head, members, isClosed }: KeyGroup): boolean {
    const limit = Math.min(this.#maxMessagesPerKey, head.maxBatchSize ?? Infinity);
    return !isClosed && members.length < limit;
  }

  #addMember(group: KeyGroup, record: DeliveryRecord): DeliveryRecord {
    group.members.push(record);
    group.totalPayloadBytes += record.payloadBytes;
    this.#groupByRecord.set(record, group);
    return record;
  }
}
