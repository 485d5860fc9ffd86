// The attempts of steps as the holders of a limiter's permits. Any worker of the store may make a pass, so this reads
// only what needs neither a workflow's code nor its codec.
import { seconds } from '../../core/base/options.js';
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import type { LimitDependencies } from './limit-dependencies.js';
import { LimitedRuns } from './limited-runs.js';
import type { Permit, PermitWaiter } from './limiter-state.js';
import type { PermitHolders } from './limiter.js';
import { forEachInBatches, type PermitLedger } from './permit-ledger.js';
import {
  PERMIT_LIFETIME_MS,
  applyStepCommand,
  requestedMsOf,
  runOfTicket,
  type StepLimiterCommand,
} from './step-protocol.js';
import { removeFromTail } from './waiter-queue.js';

/** How often a limiter checks its permits, in case a worker has crashed before it could return one. */
const PERMIT_AUDIT_INTERVAL_MS = seconds(15);

export interface StepHolderDependencies extends LimitDependencies {
  /** Every workflow type of the application. */
  readonly names: readonly string[];
  /** Does nothing unless runs of that type are waiting for this worker's slots. */
  wakeBeforeBacklog(run: WorkflowKey): void;
}

export class StepHolders implements PermitHolders<StepLimiterCommand> {
  readonly dueTimesMs: readonly number[] = [];
  readonly #key: WorkflowKey;
  readonly #ledger: PermitLedger;
  readonly #deps: StepHolderDependencies;
  /** One run may hold many permits. */
  readonly #recordByTicket: Map<string, Promise<WorkflowRecord | undefined>> = new Map();

  constructor(key: WorkflowKey, ledger: PermitLedger, deps: StepHolderDependencies) {
    this.#key = key;
    this.#ledger = ledger;
    this.#deps = deps;
  }

  get nextCheckMs(): number {
    return this.#ledger.listHolders().length === 0 ? Infinity : this.#ledger.state.auditedMs + PERMIT_AUDIT_INTERVAL_MS;
  }

  applyCommands(commands: readonly StepLimiterCommand[]): void {
    const ledger = this.#ledger;
    for (const command of commands) {
      applyStepCommand(ledger.state, command, (id) => ledger.findPermit(id));
      if (command.kind === 'ending') removeFromTail(ledger.state.queues, command.id);
    }
    if (ledger.limit.concurrency !== undefined) ledger.state.countedMs = ledger.nowMs;
  }

  async deliver(permit: Permit): Promise<void> {
    const record = await this.#findUnfinishedRun(permit);
    permit.status = 'returned';
    if (record === undefined) return;
    // An expired offer makes the step ask again once a worker has its code.
    const expiresMs = this.#wasAbsent(record, permit) ? 0 : this.#ledger.nowMs + PERMIT_LIFETIME_MS;
    const run = { name: record.name, id: record.id };
    const answer = await this.#deps.records.permits.offer(run, { limiter: this.#key.id, id: permit.id, expiresMs });
    if (expiresMs === 0 || answer === 'ended') return;
    permit.status = 'held';
    permit.expiresMs = expiresMs;
    this.#wake(run);
    // Behind a backlog, every offer would expire before its run could use it.
    this.#deps.wakeBeforeBacklog(run);
  }

  async reclaim(): Promise<void> {
    const { state, nowMs, hasWaiters } = this.#ledger;
    if (!hasWaiters) state.absent = undefined;
    if (nowMs < this.nextCheckMs) return;
    state.auditedMs = nowMs;
    await forEachInBatches(this.#ledger.listHolders(), (holder) => this.#audit(holder));
  }

  /** Each request has a new id, so this is a repeat. */
  replaces(): boolean {
    return false;
  }

  /** Nobody knows when such an attempt began, so it counts towards the rate from now. */
  async #audit(holder: PermitWaiter & Partial<Permit>): Promise<void> {
    const { nowMs } = this.#ledger;
    const record = await this.#findUnfinishedRun(holder);
    const isRunning = record !== undefined && isAlive(record, nowMs) && listsAsRunning(record, holder);
    const isSettled = holder.status === undefined || holder.begunMs !== undefined;
    if (isRunning && isSettled) return;
    if (!isRunning && nowMs < (holder.expiresMs ?? 0)) return;
    const permit = this.#ledger.findPermit(holder.id);
    if (permit === undefined) return;
    permit.begunMs ??= nowMs;
    if (isRunning) return;
    permit.status = 'returned';
    if (record !== undefined && !isAlive(record, nowMs)) this.#noteIfAbsent(record);
  }

  /** Without this, each waiter of a stopped service would keep a permit from the others until its offer expired. */
  #noteIfAbsent(record: WorkflowRecord): void {
    const { name, version, wakeMs } = record;
    if (wakeMs === undefined || this.#deps.workflowFor(record) !== undefined) return;
    const { state, nowMs } = this.#ledger;
    const others = (state.absent ?? []).filter((each) => each.name !== name || each.version !== version);
    state.absent = [...others, { name, version, atMs: nowMs }];
  }

  #wasAbsent({ name, version }: WorkflowRecord, { id }: PermitWaiter): boolean {
    const absence = this.#ledger.state.absent?.find((each) => each.name === name && each.version === version);
    return absence !== undefined && requestedMsOf(id) < absence.atMs;
  }

  /** This worker may have no right to the event topic of another service, whose scan finds the run at the latest. */
  #wake(run: WorkflowKey): void {
    const { names, records, clock } = this.#deps;
    if (names.includes(run.name)) this.#deps.dispatch(run, false);
    else void records.traits.wakeUps?.send(run, clock.now(), () => Promise.resolve());
  }

  #findUnfinishedRun({ ticket }: PermitWaiter): Promise<WorkflowRecord | undefined> {
    const { name, id } = runOfTicket(ticket);
    return this.#recordByTicket.getOrInsertComputed(ticket, () => new LimitedRuns(name, this.#deps).findUnfinished(id));
  }
}

/** The wake time of a leased run is the end of its lease. */
function isAlive({ wakeMs = -Infinity }: WorkflowRecord, nowMs: number): boolean {
  return wakeMs > nowMs - PERMIT_LIFETIME_MS;
}

function listsAsRunning({ waits }: WorkflowRecord, { id }: PermitWaiter): boolean {
  return waits.some(({ permit }) => permit?.id === id && permit.isRunning === true);
}
