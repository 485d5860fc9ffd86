// The permits that the limited steps of one run hold or await. The run's `waits` store them between activations.
//
// A permit that the stored waits list as queued must stay with its limiter, or the next activation would wait forever or
// use a returned offer. Such a permit is therefore dropped first, and returned after the write.
import { days, minutes } from '../../../core/base/options.js';
import type { AwaitedPermit, WorkflowWait } from '../../../core/formats/workflow-journal.js';
import type { Timer } from '../../../ports/clock.js';
import type { WorkflowChange, WorkflowWrite } from '../../../ports/workflow/workflow-store.js';
import type { WorkflowLimit } from '../../define/limit-options.js';
import type { StepLimit } from '../../define/step-limit.js';
import { numbersOf } from '../../limits/live-limits.js';
import {
  PERMIT_LIFETIME_MS,
  addressOf,
  requestedMsOf,
  stepLimiterKey,
  type StepLimitAddress,
} from '../../limits/step-protocol.js';
import { STEP_LIMITER_NAME } from '../../storage/internal/record-kinds.js';
import type { StepCommand } from '../../execution/commands/step.js';
import type { Inbox } from '../inbox/inbox.js';
import type { Lease } from './lease.js';
import type { PendingWrite } from './pending-write.js';
import { PermitReports } from './permit-reports.js';
import { StepLimiterClient, type PermitReport, type StepLimiterClientDependencies } from './step-limiter-client.js';

/** Each write lists the run's queued steps, so its further steps of that key join the queue as these leave it. */
const MAX_QUEUED_PER_KEY = 100;
const MIN_CHECK_DELAY_MS = minutes(10);
const MAX_CHECK_DELAY_MS = days(1);

type PermitState =
  | { readonly kind: 'queued' }
  /** `seq` is the position of the offer, which stays in the store's inbox until it is used or dropped. */
  | { readonly kind: 'offered'; readonly expiresMs: number; readonly seq: number }
  /** The attempt is recorded, but its function has not been called. */
  | { readonly kind: 'starting'; readonly expiresMs: number }
  | { readonly kind: 'running'; readonly begunMs: number; readonly timer: Timer | undefined };

interface StepPermit extends StepLimitAddress {
  readonly id: string;
  readonly at: number;
  readonly wasClaimed?: boolean;
  declared?: WorkflowLimit;
  state: PermitState;
}

interface PermitContext {
  readonly lease: Lease;
  readonly inbox: Inbox;
  readonly writer: { readonly pending: PendingWrite };
}

export class StepPermits {
  /** Whether a step has joined the queue since the last write. */
  hasUnsavedRequest = false;
  readonly #context: PermitContext;
  readonly #deps: StepLimiterClientDependencies;
  readonly #client: StepLimiterClient;
  readonly #reports: PermitReports;
  readonly #permitByCommand: Map<number, StepPermit> = new Map();
  /** Counts the permits that are queued or offered. */
  readonly #queuedCountByAddress: Map<string, number> = new Map();

  constructor(context: PermitContext, deps: StepLimiterClientDependencies) {
    this.#context = context;
    this.#deps = deps;
    this.#client = new StepLimiterClient(context.lease, deps);
    this.#reports = new PermitReports(this.#client);
    for (const { permit } of context.lease.record.waits) if (permit !== undefined) this.#restore(permit);
  }

  /** The worker of a running attempt has lost its lease, and nobody knows when that attempt began. */
  #restore({ isRunning, ...permit }: AwaitedPermit): void {
    const restored: StepPermit = { ...permit, state: { kind: 'queued' } };
    if (isRunning !== true) this.#add(restored);
    else this.#reports.sendAfterWrite({ ...reportOf('ending', restored), begunMs: this.#nowMs });
  }

  /** Whether only an offer can make the step start. */
  isQueued({ at, step: { limit } }: StepCommand): boolean {
    if (limit === undefined) return false;
    const permit = this.#find(at, limit);
    return permit === undefined
      ? this.#countQueued(addressOf(limit)) >= MAX_QUEUED_PER_KEY
      : permit.state.kind === 'queued';
  }

  /** When a run that only waits is activated without an offer. After a rollback, no worker would send one. */
  get nextCheckMs(): number | undefined {
    const queued = this.#permitByCommand.values().find(isInQueue);
    if (queued === undefined) return undefined;
    const waitedMs = this.#nowMs - requestedMsOf(queued.id);
    return this.#nowMs + Math.min(Math.max(waitedMs, MIN_CHECK_DELAY_MS), MAX_CHECK_DELAY_MS);
  }

  hasOffer({ at }: StepCommand): boolean {
    return this.#permitByCommand.get(at)?.state.kind === 'offered';
  }

  readOffers(pending: PendingWrite = this.#context.writer.pending): void {
    const offers = this.#context.inbox.takeAll('step-offer');
    if (offers.length === 0) return;
    const permitById = new Map(this.#permitByCommand.values().map((permit) => [permit.id, permit]));
    for (const { item, seq } of offers) {
      const { id, expiresMs } = item;
      const permit = permitById.get(id);
      if (permit?.state.kind === 'queued') permit.state = { kind: 'offered', expiresMs, seq };
      else pending.consumedInboxSeqs.push(seq);
      const limiter = { name: STEP_LIMITER_NAME, id: item.limiter };
      if (permit === undefined) this.#reports.sendAfterWrite({ kind: 'ending', limiter, id });
    }
  }

  /**
   * Gets permits for steps that could start now. Those that get none join the queue, or are left for another call.
   * @returns the steps that must start, in their order
   */
  async acquire(commands: readonly StepCommand[]): Promise<readonly StepCommand[]> {
    const asking = commands.filter((command) => !this.#takeOffer(command));
    if (asking.length > 0) await this.#reports.whenStored();
    const groups = Map.groupBy(asking, (command) => textOf(addressOf(limitOf(command))));
    await Promise.all(groups.values().map((group) => this.#ask(group)));
    return commands.filter(({ at }) => this.#permitByCommand.get(at)?.state.kind === 'starting');
  }

  /** Half of an offer's life is kept for the write of the attempt. */
  #takeOffer(command: StepCommand): boolean {
    const limit = limitOf(command);
    const permit = this.#permitByCommand.get(command.at);
    if (permit === undefined) return false;
    const { state } = permit;
    const isUsable = state.kind === 'offered' && this.#nowMs < state.expiresMs - PERMIT_LIFETIME_MS / 2;
    if (!isUsable || permit !== this.#find(command.at, limit)) {
      this.#drop(permit, this.#context.writer.pending);
      return false;
    }
    this.#remove(permit);
    this.#context.writer.pending.consumedInboxSeqs.push(state.seq);
    this.#add({ ...permit, declared: numbersOf(limit), state: { kind: 'starting', expiresMs: state.expiresMs } });
    return true;
  }

  /** @param group steps that share a limit and a key */
  async #ask(group: readonly StepCommand[]): Promise<void> {
    const limit = limitOf(group[0] as StepCommand);
    const address = addressOf(limit);
    const declared = numbersOf(limit);
    const queuedCount = this.#countQueued(address);
    const commands = group.slice(0, MAX_QUEUED_PER_KEY - queuedCount);
    const claimCount = Math.min(commands.length, limit.concurrency ?? Infinity, limit.rate?.limit ?? Infinity);
    const expiresMs = this.#nowMs + PERMIT_LIFETIME_MS;
    const claims = queuedCount > 0 ? undefined : await this.#client.claim(address, declared, claimCount);
    const { ids = [], heldCount = 0 } = claims ?? {};
    const add = (from: number, newIds: readonly string[], state: PermitState): void => {
      for (const [index, id] of newIds.entries()) {
        const { at } = commands[from + index] as StepCommand;
        this.#add({ ...address, id, at, declared, state, wasClaimed: state.kind === 'starting' });
      }
    };
    add(0, ids.slice(0, heldCount), { kind: 'starting', expiresMs });
    const failedClaims = commands.map((_, index) => ids[index]).slice(heldCount);
    if (failedClaims.length === 0) return;
    add(heldCount, await this.#client.request(address, declared, failedClaims), { kind: 'queued' });
    this.hasUnsavedRequest = true;
  }

  /**
   * Call directly before the function of a recorded attempt.
   * @returns false if the store was so slow that the limiter may have taken the permit back
   */
  begin({ at }: StepCommand): boolean {
    const permit = this.#permitByCommand.get(at);
    if (permit?.state.kind !== 'starting' || this.#nowMs >= permit.state.expiresMs) return false;
    const begunMs = this.#nowMs;
    const rate = permit.declared?.rate;
    // Until the limiter knows this time, the permit counts towards every period.
    const timer = rate && this.#deps.clock.setTimer(Math.ceil(rate.perMs / 2), () => this.#reportBeginning(permit));
    permit.state = { kind: 'running', begunMs, timer };
    return true;
  }

  #reportBeginning(permit: StepPermit): void {
    const report = reportOf('begun', permit);
    this.#reports.send(report);
    // A rate needs nothing more.
    if (permit.declared?.concurrency === undefined) this.#remove(permit);
  }

  /** Call when a stored attempt has ended, or will not begin. */
  release({ at }: StepCommand): void {
    const permit = this.#permitByCommand.get(at);
    if (permit === undefined) return;
    if (permit.state.kind === 'running') permit.state.timer?.cancel();
    this.#remove(permit);
    this.#reports.send(reportOf('ending', permit));
  }

  /** Call before a wait. A step that lacks a slot, or is postponed, must not keep a permit from others. */
  dropUnusedOffers(pending: PendingWrite = this.#context.writer.pending): void {
    for (const permit of this.#permitByCommand.values()) {
      if (permit.state.kind === 'offered') this.#drop(permit, pending);
    }
  }

  /** The field of the step's wait. */
  describe({ at, step: { limit } }: StepCommand): AwaitedPermit | undefined {
    const permit = limit && this.#find(at, limit);
    if (permit === undefined) return undefined;
    const { key, id } = permit;
    return { limit: permit.limit, key, id, at, ...(!isInQueue(permit) && { isRunning: true }) };
  }

  /** Drops the queued permits that a write no longer lists. @returns the change without the permits that are gone */
  beforeWrite(change: WorkflowChange, release: WorkflowWrite['release'], batch: PendingWrite): WorkflowChange {
    if (release !== undefined && (release.wakeMs ?? Infinity) > this.#nowMs) {
      this.readOffers(batch);
      this.dropUnusedOffers(batch);
    }
    const listed = new Set('waits' in change ? change.waits.map(({ permit }) => permit?.id) : []);
    for (const permit of this.#permitByCommand.values()) {
      if (isInQueue(permit) && !listed.has(permit.id)) this.#drop(permit, batch);
    }
    return 'waits' in change ? { ...change, waits: change.waits.map((wait) => this.#withoutGonePermit(wait)) } : change;
  }

  afterWrite(): void {
    this.hasUnsavedRequest = false;
    this.#reports.onWritten();
  }

  /** Resolves once the limiters have all news, apart from that of attempts which outlive the activation. */
  close(): Promise<void> {
    for (const { state } of this.#permitByCommand.values()) if (state.kind === 'running') state.timer?.cancel();
    return this.#reports.whenDone();
  }

  #withoutGonePermit(wait: WorkflowWait): WorkflowWait {
    const { permit, ...rest } = wait;
    return permit === undefined || this.#permitByCommand.get(permit.at)?.id === permit.id ? wait : rest;
  }

  /** A deploy may have given the step another limit or key. */
  #find(at: number, limit: StepLimit): StepPermit | undefined {
    const permit = this.#permitByCommand.get(at);
    const address = addressOf(limit);
    return permit?.limit === address.limit && permit.key === address.key ? permit : undefined;
  }

  #drop(permit: StepPermit, pending: PendingWrite): void {
    if (permit.state.kind === 'offered') pending.consumedInboxSeqs.push(permit.state.seq);
    this.#remove(permit);
    this.#reports.sendAfterWrite(reportOf('ending', permit));
  }

  #add(permit: StepPermit): void {
    this.#permitByCommand.set(permit.at, permit);
    if (isInQueue(permit)) this.#queuedCountByAddress.set(textOf(permit), this.#countQueued(permit) + 1);
  }

  #remove(permit: StepPermit): void {
    this.#permitByCommand.delete(permit.at);
    if (isInQueue(permit)) this.#queuedCountByAddress.set(textOf(permit), this.#countQueued(permit) - 1);
  }

  #countQueued(address: StepLimitAddress): number {
    return this.#queuedCountByAddress.get(textOf(address)) ?? 0;
  }

  get #nowMs(): number {
    return this.#deps.clock.now();
  }
}

function isInQueue({ state }: StepPermit): boolean {
  return state.kind === 'queued' || state.kind === 'offered';
}

function limitOf({ step }: StepCommand): StepLimit {
  return step.limit as StepLimit;
}

function textOf({ limit, key }: StepLimitAddress): string {
  return `${key}/${limit}`;
}

function reportOf(kind: PermitReport['kind'], permit: StepPermit): PermitReport {
  const { id, declared, state, wasClaimed } = permit;
  const begunMs = state.kind === 'running' ? state.begunMs : undefined;
  return { kind, limiter: stepLimiterKey(permit), id, begunMs, declared, wasClaimed };
}
