// A batch from the moment when it takes a slot until its output is stored. Its members pass through the stores, the decoder
// and the plugins concurrently, but keep their places in it. The calls of one batch run one after the other, and each call
// gets new runs, with freshly decoded payloads.
import { isPromise } from '../../core/base/async/is-promise.js';
import { Alarm } from '../../core/base/async/timers.js';
import { defer } from '../../core/outcome/outcome.js';
import type { CallRequest } from '../invoke/handler-run.js';
import { type Disposition, POSTPONED_DISPOSITION } from '../state/disposition.js';
import type { BatchCall, BatchCaller } from './batch-caller.js';
import { type BatchMember, type BatchServices, hasLostConnection, isHandled } from './batch-member.js';
import { BatchSettlement } from './batch-settlement.js';
import type { BatchSplitProgress } from './batch-split-backoff.js';

/** A member that waits this long for an earlier one returns to the scheduler, because it may hold a lock that the other needs. */
const GIVE_WAY_AFTER_MS = 5_000;

export class Batch {
  readonly settlement: BatchSettlement;
  readonly #services: BatchServices;
  readonly #caller: BatchCaller;
  readonly #members: readonly BatchMember[];
  readonly #freeSlot: () => void;
  /** The members of the remaining calls. */
  readonly #parts: (readonly BatchMember[])[];
  #splitProgress: BatchSplitProgress | undefined;
  #preparingCount = 0;
  /** Set while the next call waits for members that are preparing. */
  #endWait: (() => void) | undefined;
  readonly #partialCallAlarm: Alarm;
  readonly #giveWayAlarm: Alarm;
  #mayCall = true;
  /** The members that the current call waits for, or has taken. */
  #current: readonly BatchMember[] = [];

  /** @param freeSlot lets another batch start before this one has ended. May be called more than once. */
  constructor(members: readonly BatchMember[], services: BatchServices, caller: BatchCaller, freeSlot: () => void) {
    this.#services = services;
    this.#caller = caller;
    this.#members = members;
    this.#freeSlot = freeSlot;
    this.#parts = [members];
    this.#partialCallAlarm = new Alarm(services.clock, () => this.#endWait?.());
    this.#giveWayAlarm = new Alarm(services.clock, () => this.#giveWay());
    this.settlement = new BatchSettlement(services, () => {
      this.#mayCall = false;
      this.#giveWay();
      freeSlot();
    });
  }

  /** Resolves when every call has ended and its output is stored. Never rejects. */
  async run(): Promise<void> {
    const { loop } = this.#services;
    for (let part = this.#parts.shift(); part !== undefined; part = this.#parts.shift()) {
      this.#current = part;
      for (const member of part) {
        if (member.state === 'idle') member.running = loop.inFreshContext(() => this.#runMember(member));
      }
      if (this.#preparingCount > 0) await this.#awaitMembers(part);
      const group = new Set(this.#callablePrefixOf(part));
      const rest = part.filter((member) => !group.has(member) && member.state !== 'settling');
      if (rest.length > 0) this.#parts.unshift(rest);
      await this.#callAndSettle([...group]);
    }
  }

  /** Starts no further call. */
  interrupt(): void {
    this.#mayCall = false;
    this.#partialCallAlarm.close();
    this.#giveWayAlarm.close();
    this.#giveWay();
    // A deferred record must stop renewing its claim and retrying its store.
    for (const { recording, request } of this.#members) {
      if (recording !== undefined) request?.run.postpone('the worker is stopping');
    }
    this.#endWait?.();
  }

  async #runMember(member: BatchMember): Promise<void> {
    const { attemptRecorder, invoker, settler, outcomeCounter } = this.#services;
    const { record } = member;
    member.state = 'preparing';
    member.result = 'postponed';
    this.#preparingCount++;
    try {
      if (!this.#mayRun(member)) return;
      if (attemptRecorder !== undefined) member.attempt ??= await attemptRecorder.begin(record);
      const postponement = member.attempt?.postponement;
      if (postponement !== undefined) {
        if (postponement !== POSTPONED_DISPOSITION) this.#leave(member, postponement);
        return;
      }
      const { listener } = outcomeCounter;
      const startedMs = listener?.onRunStarted() ?? 0;
      const invoked =
        member.attempt?.outcomeInsteadOfRun ?? invoker.invoke(record, (request) => this.#onReady(member, request));
      member.result = isPromise(invoked) ? await invoked : invoked;
      listener?.onRunEnded(startedMs);
    } catch (error) {
      this.#leave(member, settler.retryAfterInternalError(record, error));
    } finally {
      this.#advance(member, 'ended');
    }
  }

  #leave(member: BatchMember, disposition: Disposition): void {
    this.#advance(member, 'settling');
    this.settlement.finish(member, disposition);
  }

  #onReady(member: BatchMember, request: CallRequest): void {
    member.request = request;
    this.#advance(member, 'ready');
  }

  #advance(member: BatchMember, state: 'ready' | 'ended' | 'settling'): void {
    const wasPreparing = member.state === 'preparing';
    if (member.state !== 'settling') member.state = state;
    if (!wasPreparing) return;
    this.#preparingCount--;
    if (state !== 'settling' && (!this.#mayCall || this.settlement.isBehindUnfinished(member))) {
      this.settlement.postpone(member);
    }
    if (this.#endWait === undefined) return;
    if (this.#preparingCount === 0 || mustRunAlone(member)) this.#endWait();
    else this.#partialCallAlarm.ensureSet(this.#services.limits.maxWaitMs);
  }

  /** Waits for all members. A plugin may admit only some at a time, so the ready ones wait for at most `maxWaitMs`. */
  async #awaitMembers(part: readonly BatchMember[]): Promise<void> {
    for (let hasWaited = false; part.some(({ state }) => state === 'preparing'); hasWaited = true) {
      const callable = this.#callablePrefixOf(part);
      if (callable.length === 0) this.#giveWayAlarm.ensureSet(GIVE_WAY_AFTER_MS);
      else if (hasWaited || callable.some(mustRunAlone)) break;
      else this.#partialCallAlarm.ensureSet(this.#services.limits.maxWaitMs);
      await new Promise<void>((resolve) => (this.#endWait = resolve));
    }
    this.#endWait = undefined;
    this.#partialCallAlarm.cancel();
    this.#giveWayAlarm.cancel();
  }

  #giveWay(): void {
    const waiting = this.#members.filter(({ state }) => state === 'idle' || state === 'ready' || state === 'ended');
    const staying = new Set(this.#mayCall ? this.#callablePrefixOf(this.#current) : this.#current);
    for (const member of waiting) if (!staying.has(member)) this.settlement.postpone(member);
  }

  /** The members that can be called or settled now without overtaking another. */
  #callablePrefixOf(part: readonly BatchMember[]): BatchMember[] {
    const { plan, limits } = this.#services;
    const blockedQueues = new Set<string>();
    let bytes = 0;
    return part.filter(({ state, queue, request, result }) => {
      if (state === 'settling' || (queue !== undefined && blockedQueues.has(queue))) return false;
      // A plugin can restore a payload that is larger than the message.
      const ownBytes = state === 'ready' ? (request?.payloadBytes ?? 0) : 0;
      const isIncluded = state !== 'preparing' && (bytes === 0 || bytes + ownBytes <= limits.maxBytes);
      const mayBlockKey = plan.ordering !== 'none' && state === 'ended' && !isHandled(result);
      if (isIncluded) bytes += ownBytes;
      if (queue !== undefined && (!isIncluded || mayBlockKey)) blockedQueues.add(queue);
      return isIncluded;
    });
  }

  async #callAndSettle(group: readonly BatchMember[]): Promise<void> {
    // A pause, a disconnect or a failure may have occurred since the members were prepared.
    for (const member of group) {
      if (member.state === 'ready' ? !this.#mayRun(member) : member.result === 'postponed') {
        this.settlement.postpone(member);
      }
    }
    const ready = group.filter(({ state }) => state === 'ready');
    const uncalled = group.filter(({ state }) => state === 'ended');
    this.#current = group;
    const call = ready.length === 0 ? undefined : this.#caller.call(ready);
    await Promise.all(ready.map(({ running }) => running));
    if (call !== undefined && ready.some(isSplitAfterTimeout)) this.#repeatAfterTimeout(call, ready);
    if (call !== undefined && call.toRepeat.size > 0) {
      this.#split(
        group.filter(
          (member) => call.toRepeat.has(member) || (member.queue !== undefined && uncalled.includes(member)),
        ),
      );
    }
    if (call?.loneFailure !== undefined) this.#deferRestIfLikelyOutage(call.loneFailure);
    if (this.#parts.length === 0) void call?.ended.then(this.#freeSlot);
    await this.settlement.settleCall(group.filter(({ state }) => state === 'ended'));
    await call?.ended;
  }

  /**
   * The halves run one after the other in this slot, so that a hanging dependency gets no more calls than before. They
   * return to the scheduler instead if an abandoned call may still run, during a shutdown, or if other members of the
   * call depend on their output.
   */
  #repeatAfterTimeout(call: BatchCall, called: readonly BatchMember[]): void {
    const { logger, plan, gate } = this.#services;
    const timedOut = called.filter(isSplitAfterTimeout);
    // No message has failed, so no other line shows the timeout.
    const fields = { handler: plan.name, batchSize: called.length, timeoutMs: plan.timeoutMs };
    logger.warn('a batch timed out; its messages run again in smaller batches', fields);
    if (call.isAbandoned || gate.isDraining || timedOut.length < called.length) {
      for (const { record } of timedOut) record.limitBatchSize(Math.ceil(called.length / 2));
    } else for (const member of timedOut) call.toRepeat.add(member);
  }

  #mayRun(member: BatchMember): boolean {
    const { gate, connections } = this.#services;
    return (
      this.#mayCall &&
      !this.settlement.isBehindUnfinished(member) &&
      gate.mayJoinBatch(member.record) &&
      !hasLostConnection(member, connections)
    );
  }

  #split(members: readonly BatchMember[]): void {
    const { splitBackoff } = this.#caller;
    this.#splitProgress ??= splitBackoff.startSplit();
    for (const member of members) {
      this.#services.telemetry.dropped(member.record.observer);
      member.record.observe(undefined);
      member.state = 'idle';
      member.hasReturnedOutput = false;
    }
    const cut = splitBackoff.isActive ? 1 : Math.ceil(members.length / 2);
    // The messages that began the backoff came first, and their neighbours may be bad too.
    if (splitBackoff.isActive && members.every(({ queue }) => queue === undefined)) {
      this.#parts.unshift(members.slice(-1), members.slice(0, -1));
    } else this.#parts.unshift(members.slice(0, cut), members.slice(cut));
  }

  /** Call when a message has failed alone. Defers the other parts if the failures look like an outage. */
  #deferRestIfLikelyOutage(error: Error): void {
    const rest = this.#members.filter(({ state }) => state === 'idle');
    if (rest.length === 0 || this.#splitProgress === undefined) return;
    const delayMs = this.#caller.splitBackoff.recordSingleMessageFailure(this.#splitProgress);
    if (delayMs === undefined) return;
    for (const member of rest) {
      member.state = 'ended';
      member.result = defer(delayMs, error);
    }
  }
}

/** After a crash, no other member becomes ready until this one is settled. */
function mustRunAlone({ record }: BatchMember): boolean {
  return record.maxBatchSize === 1;
}

function isSplitAfterTimeout({ request, result }: BatchMember): boolean {
  return (
    typeof result !== 'string' && result.kind === 'defer' && request?.run.isInterruptedBy('HANDLER_TIMED_OUT') === true
  );
}
