// Stores the output of one call of a batch handler, and then acknowledges its inputs. The call is retried as a whole.
import { TransportError } from '../../core/base/errors.js';
import { sleep } from '../../core/base/async/waits.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import type { Transaction } from '../../ports/transaction.js';
import { type PublishFailure, worstFailure } from '../base/publish-failure.js';
import { isNonRetriable } from '../publish/transaction-runner.js';
import type { SettlementCall } from '../settle/settlement-call.js';
import { type TransactionGroupMember, countMembersThatFit } from '../settle/transaction-batcher.js';
import type { TransactionalSettlement } from '../settle/transactional-settlement.js';
import type { Disposition } from '../state/disposition.js';
import type { PendingSettlement } from '../state/pending-settlement.js';
import { type BatchMember, type BatchServices, hasLostConnection } from './batch-member.js';
import type { SentAcknowledgement } from '../settle/sent-acknowledgement.js';

/** See `BatchSettlement`. */
interface MemberExits {
  finish(member: BatchMember, settling: Disposition | SentAcknowledgement | Promise<Disposition>): void;
  postpone(member: BatchMember): void;
  repeatInHalves(members: readonly BatchMember[]): void;
}

interface Output extends TransactionGroupMember {
  readonly member: BatchMember;
}

/** A broker call that is worth retrying. */
interface FailedCall {
  readonly call: SettlementCall;
  readonly failure: PublishFailure;
}

export class BatchSender {
  readonly #services: BatchServices;
  readonly #exits: MemberExits;
  readonly #onHeld: () => void;
  /** The members of the current call that are not settled yet, in order. */
  #outputs: readonly Output[] = [];
  #retryWait: AbortController | undefined;
  #isRejected = false;
  #isClosed = false;

  constructor(services: BatchServices, exits: MemberExits, onHeld: () => void) {
    this.#services = services;
    this.#exits = exits;
    this.#onHeld = onHeld;
  }

  /** Every member leaves through one of the exits. Never rejects. @returns whether an output was rejected. */
  async send(members: readonly BatchMember[]): Promise<boolean> {
    const { settler } = this.#services;
    this.#isRejected = false;
    this.#outputs = members.map((member) => ({
      member,
      record: member.record,
      pendingSettlement: settler.prepare(member.record, member.result as Outcome),
    }));
    try {
      while (this.#outputs.length > 0) {
        const failed = await this.#tryToStore();
        if (failed !== undefined) await this.#awaitRetry(failed);
      }
    } catch (error) {
      for (const { member, record } of this.#take()) {
        this.#exits.finish(member, settler.retryAfterInternalError(record, error));
      }
    }
    return this.#isRejected;
  }

  /** Call after a disconnect, and when a shutdown stops receiving. */
  reviewWait(): void {
    if (this.#retryWait !== undefined && this.#mustAbandon) this.#retryWait.abort();
  }

  close(): void {
    this.#isClosed = true;
    this.reviewWait();
  }

  get #mustAbandon(): boolean {
    const { gate, connections } = this.#services;
    if (this.#isClosed) return true;
    if (this.#outputs.some(isInTransaction)) return false;
    return this.#outputs.some(
      ({ member, pendingSettlement }) =>
        hasLostConnection(member, connections) || (gate.isDraining && pendingSettlement.isRejected),
    );
  }

  async #tryToStore(): Promise<FailedCall | undefined> {
    const { settler } = this.#services;
    const encodings = this.#outputs
      .map(({ record, pendingSettlement }) => settler.encodeOutput(record, pendingSettlement))
      .filter((encoding) => encoding !== undefined);
    const earlyFailure = worstFailure(await Promise.all(encodings.map(async (encoding) => encoding)));
    if (earlyFailure !== undefined) return this.#onPublishFailed(earlyFailure);
    if (settler.transactions !== undefined) return this.#commit(settler.transactions);
    const failure = await this.#publishInWindow();
    if (failure !== undefined) return this.#onPublishFailed(failure);
    for (const { member, record, pendingSettlement } of this.#take()) {
      this.#exits.finish(member, settler.startAcknowledgement(record, pendingSettlement));
    }
    return undefined;
  }

  /** The members free their slots while they wait for the receipts, if the settlement window has room. */
  async #publishInWindow(): Promise<PublishFailure | undefined> {
    const { slots } = this.#services;
    const sizes = this.#outputs
      .filter(({ record }) => record.hasSlot)
      .map(({ record, pendingSettlement: { publishes = [], outputBytes } }) => ({
        count: publishes.length,
        bytes: record.payloadBytes + outputBytes,
      }));
    const publishing = this.#publish(this.#outputs, undefined);
    let failure: PublishFailure | undefined;
    try {
      for (const { count, bytes } of sizes) slots.onPublishSent(count, bytes);
      failure = await publishing;
      return failure;
    } finally {
      for (const { count, bytes } of sizes) slots.onPublishFinished(count, bytes, failure === undefined);
    }
  }

  /** Sends the output of each queue in order, and the queues concurrently. */
  async #publish(
    outputs: readonly Output[],
    transaction: Transaction | undefined,
  ): Promise<PublishFailure | undefined> {
    const { plan, outgoingPublisher } = this.#services;
    const isUnordered = plan.concurrency > 1 && outputs.every(({ member }) => member.queue === undefined);
    if (isUnordered && transaction === undefined) {
      return worstFailure(
        await Promise.all(outputs.map(({ pendingSettlement }) => outgoingPublisher.publish(pendingSettlement))),
      );
    }
    const byQueue = new Map<string | number, PendingSettlement[]>();
    for (const { member, pendingSettlement } of outputs) {
      const queue = plan.concurrency === 1 ? '' : (member.queue ?? member.index);
      const queued = byQueue.get(queue);
      if (queued === undefined) byQueue.set(queue, [pendingSettlement]);
      else queued.push(pendingSettlement);
    }
    return worstFailure(
      await Promise.all([...byQueue.values()].map((queue) => outgoingPublisher.publishInOrder(queue, transaction))),
    );
  }

  /** Commits as many members as fit into one transaction, or ends the transaction of the previous try. */
  async #commit(transactions: TransactionalSettlement): Promise<FailedCall | undefined> {
    const unfinished = this.#outputs.filter(isInTransaction);
    const group = unfinished.length > 0 ? unfinished : this.#outputs.slice(0, countMembersThatFit(this.#outputs));
    const results = await transactions.settleTogether(group, (transaction) => this.#publish(group, transaction));
    const [first] = results;
    if (first?.kind === 'not-published') return this.#onPublishFailed(first.failure);
    const retried = results.filter((result) => result.kind === 'retrying-settlement');
    // One member can cause the rejection of all acknowledgements, and waiting would not help.
    const mayRetry =
      retried.length === group.length && (group.length === 1 || !retried.some(({ error }) => isNonRetriable(error)));
    if (retried[0] !== undefined && (mayRetry || group.some(isInTransaction))) {
      return { call: retried[0].call, failure: { kind: 'transient', error: retried[0].error } };
    }
    const isCommitted = results.every(({ kind }) => kind === 'committed');
    const resultByOutput = new Map(group.map((output, i) => [output, results[i]]));
    for (const output of this.#take(isCommitted ? group.length : Infinity)) {
      const { member, record, pendingSettlement } = output;
      const result = resultByOutput.get(output);
      // A smaller batch may commit before its timeout, or without the message that conflicts.
      if (!isCommitted) record.limitBatchSize(Math.ceil(group.length / 2));
      if (result === undefined || result.kind === 'retrying-settlement') this.#exits.postpone(member);
      else {
        this.#exits.finish(member, this.#services.settler.handleTransactionResult(record, pendingSettlement, result));
      }
    }
    return undefined;
  }

  /** The position of an invalid output does not show which input caused it, so only a member that is alone fails. */
  async #onPublishFailed(failure: PublishFailure): Promise<FailedCall | undefined> {
    const { settler } = this.#services;
    const isTooSlow =
      this.#outputs.length > 1 && failure.error instanceof TransportError && failure.error.code === 'TRANSACTION_ENDED';
    if (
      !isTooSlow &&
      this.#outputs.every(({ record, pendingSettlement }) =>
        settler.isPublishOutage(record, pendingSettlement, failure),
      )
    ) {
      return { call: 'publish-output', failure };
    }
    this.#isRejected = !isTooSlow;
    const outputs = this.#take();
    const [only] = outputs;
    if (only === undefined || outputs.length > 1) this.#exits.repeatInHalves(outputs.map(({ member }) => member));
    else {
      const settling = settler.onPublishFailed(only.record, only.pendingSettlement, failure);
      this.#exits.finish(only.member, settling);
      // The next call must know whether the member blocks its key.
      await settling;
    }
    return undefined;
  }

  async #awaitRetry({ call, failure }: FailedCall): Promise<void> {
    const { settler, scheduler, clock, loop } = this.#services;
    if (!this.#isClosed) {
      const delayMs = settler.recordSharedFailure(this.#outputs, call, failure);
      const records = this.#outputs.map(({ record }) => record);
      scheduler.holdBatch(records, delayMs, failure, () => this.#retryWait?.abort());
      this.#onHeld();
      loop.wake();
      this.#retryWait = new AbortController();
      if (!this.#mustAbandon) await sleep(clock, delayMs, this.#retryWait.signal);
      this.#retryWait = undefined;
      for (const record of records) record.beginSettlement(clock.now());
    }
    if (this.#mustAbandon) for (const { member } of this.#take()) this.#exits.postpone(member);
  }

  /** Removes the first members from the call, and undoes the effects of their waits. */
  #take(count = Infinity): readonly Output[] {
    const taken = this.#outputs.slice(0, count);
    this.#outputs = this.#outputs.slice(count);
    for (const { record, pendingSettlement } of taken) {
      if (record.pending === undefined) continue;
      this.#services.scheduler.endBatchHold(record);
      record.observe(pendingSettlement.observer);
    }
    return taken;
  }
}

function isInTransaction({ pendingSettlement }: Output): boolean {
  return pendingSettlement.transaction !== undefined;
}
