// Settles the members of a batch, call by call. Any output may stand for every input of its call, as a summary does, so no
// successful member is acknowledged until all outputs of the call are stored.
import { isPromise } from '../../core/base/async/is-promise.js';
import { SentAcknowledgement } from '../settle/sent-acknowledgement.js';
import type { SettleResult } from '../settle/settler.js';
import type { DeliveryRecord } from '../state/delivery-record.js';
import { type Disposition, POSTPONED_DISPOSITION } from '../state/disposition.js';
import { type BatchMember, type BatchServices, hasOutput, isHandled, putOff } from './batch-member.js';
import { BatchSender } from './batch-sender.js';
import { awaitOutputBeforeRecording } from './deferred-records.js';

/** A settlement that may still wait for the broker. */
type Settling = SettleResult | Promise<SettleResult>;

export class BatchSettlement {
  readonly sender: BatchSender;
  readonly #services: BatchServices;
  /** By queue, the index of the first member that later ones must not overtake. */
  readonly #firstUnfinishedByQueue: Map<string, number> = new Map();
  readonly #finishing: Promise<void>[] = [];
  readonly #postponing: Promise<void>[] = [];
  /** Without key queues, postponed members return together when the batch ends, so that nothing comes between them. */
  readonly #returning: DeliveryRecord[] = [];

  /** @param onHeld called when the output has to wait for a retry. */
  constructor(services: BatchServices, onHeld: () => void) {
    this.#services = services;
    this.sender = new BatchSender(services, this, onHeld);
  }

  /** Whether the deliveries that wait for the next batch would overtake a member of this one. */
  get blocksNextBatch(): boolean {
    return this.#services.plan.ordering === 'none' && this.#firstUnfinishedByQueue.size > 0;
  }

  isBehindUnfinished({ queue, index }: BatchMember): boolean {
    return queue !== undefined && index > (this.#firstUnfinishedByQueue.get(queue) ?? Infinity);
  }

  /** Resolves when the output is stored or abandoned. Acknowledgements may still be in flight. */
  async settleCall(members: readonly BatchMember[]): Promise<void> {
    const { loop, plan } = this.#services;
    for (const member of members) {
      member.result = loop.onHandlerFinished(member.record, member.result);
      member.state = 'settling';
    }
    const waitsForOutput = members.some(({ result, hasReturnedOutput }) => hasReturnedOutput || hasOutput(result));
    const endRecords = plan.idempotent && awaitOutputBeforeRecording(members);
    if (!waitsForOutput) endRecords?.(false);
    const isRejected = await this.#settleMembers(members, waitsForOutput);
    endRecords?.(isRejected);
  }

  /** @returns whether an output was rejected. */
  async #settleMembers(members: readonly BatchMember[], waitsForOutput: boolean): Promise<boolean> {
    const { plan } = this.#services;
    const byKey = new Map<string | undefined, BatchMember[]>();
    for (const member of members) {
      const key = plan.ordering === 'none' ? undefined : member.queue;
      const queue = byKey.get(key);
      if (queue === undefined) byKey.set(key, [member]);
      else queue.push(member);
    }
    const waiting = await Promise.all(
      [...byKey].map(([key, queue]) => this.#settleInOrder(queue, key !== undefined, waitsForOutput)),
    );
    const handled = waiting.flat().sort((a, b) => a.index - b.index);
    if (handled.length === 0) return false;
    const sending = new Set(handled);
    const hasLostOutput = members.some((member) => member.hasReturnedOutput && !sending.has(member));
    if (!hasLostOutput || handled.every(({ result }) => hasOutput(result))) return this.sender.send(handled);
    this.repeatInHalves(handled);
    return false;
  }

  /** Returns the members to the scheduler, to run in smaller batches without using an attempt. */
  repeatInHalves(members: readonly BatchMember[]): void {
    for (const { record } of members) record.limitBatchSize(Math.ceil(members.length / 2));
    for (const member of members) this.postpone(member);
  }

  /** Returns the member to the scheduler without using an attempt. */
  postpone(member: BatchMember): void {
    putOff(member);
    member.state = 'settling';
    this.#stopQueueAt(member);
    this.#postponing.push(this.#returnAfterRun(member));
  }

  finish(member: BatchMember, settling: Settling): void {
    void this.#finish(member, settling);
  }

  /** Call after the last call. The caller must return these deliveries to the scheduler. */
  async takeReturning(): Promise<readonly DeliveryRecord[]> {
    await Promise.all(this.#postponing);
    return this.#returning;
  }

  async whenFinished(): Promise<void> {
    await Promise.all(this.#finishing);
  }

  /** @returns the members that are acknowledged once the output is stored. */
  async #settleInOrder(
    members: readonly BatchMember[],
    isOneKey: boolean,
    waitsForOutput: boolean,
  ): Promise<BatchMember[]> {
    const waiting: BatchMember[] = [];
    const acknowledging: Promise<void>[] = [];
    let followsFailure = false;
    for (const member of members) {
      const { result } = member;
      const isFailureOfKey = isOneKey && !isHandled(result);
      if (isFailureOfKey) await Promise.all(acknowledging.splice(0));
      // After a dead letter, the handler may have stopped without trying this message.
      const mayBeUntried = followsFailure && typeof result !== 'string' && result.kind.startsWith('retry');
      if (result === 'postponed' || mayBeUntried || this.isBehindUnfinished(member)) this.postpone(member);
      else if (waitsForOutput && isHandled(result)) waiting.push(member);
      else if (isFailureOfKey) await this.#finish(member, this.#settleAlone(member));
      else acknowledging.push(this.#finish(member, this.#settleAlone(member)));
      followsFailure = isFailureOfKey;
    }
    return waiting;
  }

  #settleAlone({ record, result }: BatchMember): Settling {
    const { settler } = this.#services;
    try {
      return settler.settle(record, result);
    } catch (error) {
      return settler.retryAfterInternalError(record, error);
    }
  }

  #finish(member: BatchMember, settling: Settling): Promise<void> {
    const finishing = this.#complete(member, settling);
    this.#finishing.push(finishing);
    return finishing;
  }

  async #complete(member: BatchMember, settling: Settling): Promise<void> {
    const { settler, plan, loop } = this.#services;
    let disposition: Disposition;
    try {
      const sent = isPromise(settling) ? await settling : settling;
      disposition = sent instanceof SentAcknowledgement ? settler.onAckReceipt(sent, await sent.receipt) : sent;
    } catch (error) {
      disposition = settler.retryAfterInternalError(member.record, error);
    }
    // Without `ordering`, later messages may overtake a message that has failed.
    if (plan.ordering === 'none' ? disposition.kind === 'awaiting-redelivery' : disposition.kind !== 'settled') {
      this.#stopQueueAt(member);
    }
    if (member.recording !== undefined) await member.recording;
    const recorded = member.attempt?.recordAttemptEnd?.(disposition);
    if (recorded !== undefined) await recorded;
    loop.complete(member.record, disposition);
  }

  async #returnAfterRun(member: BatchMember): Promise<void> {
    const { plan, telemetry, loop } = this.#services;
    const { record, queue } = member;
    await member.running;
    if (member.recording !== undefined) await member.recording;
    telemetry.dropped(record.observer);
    await member.attempt?.recordAttemptEnd?.(POSTPONED_DISPOSITION);
    if (plan.ordering === 'none' && queue !== undefined) this.#returning.push(record);
    else loop.complete(record, POSTPONED_DISPOSITION);
  }

  #stopQueueAt(member: BatchMember): void {
    if (member.queue !== undefined && !this.isBehindUnfinished(member)) {
      this.#firstUnfinishedByQueue.set(member.queue, member.index);
    }
  }
}
