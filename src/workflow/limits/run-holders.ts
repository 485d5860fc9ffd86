// The runs of a workflow type as the holders of a limiter's permits. A run holds its permit from its beginning to its end.
import { minutes } from '../../core/base/options.js';
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { nextPollAtMs } from '../storage/internal/controller-record.js';
import { heldPermits, permitRunIdOf, roundOf, type PermitEvent } from '../storage/internal/permits.js';
import { workflowOfRecord } from '../storage/internal/record-kinds.js';
import type { LimitDependencies } from './limit-dependencies.js';
import {
  WORKFLOW_TYPE_LIMITER_ID,
  buildPermitRequest,
  declaredLimitOf,
  definitionsOf,
  hasBegun,
  needsOthersKeyFunction,
  scopeOf,
} from './limit-protocol.js';
import { LimitedRuns, STRANDED_AFTER_MS } from './limited-runs.js';
import {
  BEGUN_LONG_AGO_MS,
  applyCommand,
  type DeclaredLimit,
  type LimiterCommand,
  type LimiterState,
  type Permit,
  type PermitWaiter,
} from './limiter-state.js';
import type { PermitHolders, ReclaimOccasion } from './limiter.js';
import { isSameLimit, strictestLimit } from './live-limits.js';
import { forEachInBatches, type PermitLedger } from './permit-ledger.js';

/** How often a limiter with waiters checks its permits, in case a workflow ended without telling it. */
const PERMIT_AUDIT_INTERVAL_MS = minutes(10);
/** How often a limiter with waiters checks whether the workers with a stricter limit are still alive. */
const OTHERS_LIMIT_CHECK_MS = minutes(1);

export class RunHolders implements PermitHolders<LimiterCommand> {
  readonly #key: WorkflowKey;
  readonly #ledger: PermitLedger;
  readonly #state: LimiterState;
  readonly #deps: LimitDependencies;
  readonly #nowMs: number;
  readonly #runs: LimitedRuns;
  #appliesOthersLimit = false;

  constructor(key: WorkflowKey, ledger: PermitLedger, deps: LimitDependencies) {
    this.#key = key;
    this.#ledger = ledger;
    this.#state = ledger.state;
    this.#deps = deps;
    this.#nowMs = ledger.nowMs;
    this.#runs = new LimitedRuns(workflowOfRecord(key), deps);
  }

  get nextCheckMs(): number {
    return Math.min(this.#nextAuditMs, this.#nextStrandedCheckMs);
  }

  get dueTimesMs(): readonly number[] {
    const times = this.#state.ending.map(({ atMs }) => nextPollAtMs(atMs, this.#nowMs));
    if (this.#appliesOthersLimit && this.#ledger.hasWaiters) times.push(this.#nowMs + OTHERS_LIMIT_CHECK_MS);
    return times;
  }

  async reclaim({ hasCommands, mustAudit }: ReclaimOccasion): Promise<void> {
    await this.#reclaimPermits();
    // Without an audit, a leaked permit would also keep an unused limiter from being deleted.
    if (mustAudit || ((this.#ledger.hasWaiters || !hasCommands) && this.#nowMs >= this.#nextAuditMs)) {
      await this.#audit();
    }
    if (this.#ledger.hasWaiters && this.#nowMs >= this.#nextStrandedCheckMs) await this.#lendStrandedPermits();
  }

  /** A request is either repeated or outdated, or the earlier permit belongs to a run that has ended. */
  async replaces(waiter: PermitWaiter, earlier: Permit): Promise<boolean> {
    return earlier.ticket !== waiter.ticket && (await this.#isPermitInUse(waiter));
  }

  get #nextAuditMs(): number {
    return this.#state.auditedMs + PERMIT_AUDIT_INTERVAL_MS;
  }

  get #nextStrandedCheckMs(): number {
    return this.#mayRevoke ? (this.#state.stranded?.checkedMs ?? this.#state.auditedMs) + STRANDED_AFTER_MS : Infinity;
  }

  /** The permit of a key may be a lock. */
  get #mayRevoke(): boolean {
    return this.#key.id === WORKFLOW_TYPE_LIMITER_ID;
  }

  async applyCommands(commands: readonly LimiterCommand[]): Promise<void> {
    const { concurrency } = this.#ledger.limit;
    await this.#chooseLimit(commands);
    const requests = commands.filter((command) => command.kind === 'request');
    const keys = new Set(requests.map(({ key }) => key));
    const hasChanged = concurrency !== this.#ledger.limit.concurrency;
    this.#ledger.restoreKeys(({ key }) => hasChanged || keys.has(key));
    if ((concurrency ?? this.#ledger.limit.concurrency) !== undefined || requests.some(({ isRunning }) => isRunning)) {
      this.#state.countedMs = this.#nowMs;
    }
    for (const command of commands) {
      const permit = this.#ledger.findPermit(command.id);
      // The pass that revoked the permit may not have been stored.
      if (permit !== undefined && command.kind === 'request' && command.round !== undefined) {
        await this.#reclaimIfStale(permit);
      }
      applyCommand(this.#state, command);
    }
  }

  /** The newest deployed version decides, also on a worker that lacks it. */
  async #chooseLimit(commands: readonly LimiterCommand[]): Promise<void> {
    await this.#deps.presenceOf(this.#runs.name)?.refreshIfOld();
    const workflow = this.#deps.newest(this.#runs.name);
    const requested = commands.flatMap((command) => (command.kind === 'request' ? (command.declared ?? []) : []));
    const known = requested.reduce(
      (newest, each) => (each.version > newest.version ? each : newest),
      workflow ? declaredLimitOf(workflow, this.#key.id) : { version: 0 },
    );
    const stored = this.#state.limit;
    const isNewer = stored !== undefined && stored.version > known.version;
    if (isNewer && this.#nowMs < stored.confirmedMs + STRANDED_AFTER_MS) return;
    const chosen = isNewer && (await this.#runs.isDeployed(stored.version)) ? stored : known;
    const limit = await this.#tighten(chosen, stored === undefined ? requested : [stored, ...requested]);
    this.#appliesOthersLimit = !isSameLimit(limit, chosen);
    this.#state.limit = { ...limit, confirmedMs: this.#nowMs };
  }

  /** @param seen limits that other workers have used. One that differs may belong to a worker that has just started. */
  async #tighten(limit: DeclaredLimit, seen: readonly DeclaredLimit[]): Promise<DeclaredLimit> {
    const presence = this.#deps.presenceOf(this.#runs.name);
    const strictest = (): DeclaredLimit => strictestLimit(limit, scopeOf(this.#key.id), presence?.traits ?? []);
    const expected = strictest();
    if (seen.some((each) => each.version === limit.version && !isSameLimit(each, expected))) await presence?.refresh();
    return strictest();
  }

  async deliver(permit: Permit): Promise<void> {
    permit.status = 'held';
    if (this.#ledger.limit.rate === undefined) permit.begunMs ??= this.#nowMs;
    const [record, events] = await Promise.all([
      this.#runs.findUnfinished(permit.id),
      this.#runs.readPermitEvents(permit.id),
    ]);
    const earlier = this.#heldPermitIn(events);
    const isSameRun = record !== undefined && permitRunIdOf(record) === permit.ticket;
    if (record === undefined || (!isSameRun && earlier === undefined && events !== undefined)) {
      permit.status = 'returned';
    } else if (!isSameRun || (earlier !== undefined && hasBegun(record))) {
      // The grant is a repeat, and a running workflow does not report its beginning again.
      permit.begunMs ??= this.#assumedBeginningMs(earlier);
    } else await this.#sendPermit(permit, record, events);
  }

  #assumedBeginningMs(event: PermitEvent | undefined): number {
    const countsUntilMs = (event?.atMs ?? Infinity) + (this.#ledger.limit.rate?.perMs ?? 0) + STRANDED_AFTER_MS;
    return countsUntilMs < this.#nowMs ? BEGUN_LONG_AGO_MS : this.#nowMs;
  }

  async #sendPermit(permit: Permit, record: WorkflowRecord, events: readonly PermitEvent[] | undefined): Promise<void> {
    const key = { name: record.name, id: record.id };
    if ((await this.#mustAskAgain(record, events)) && (await this.#runs.revokeTypePermit(record))) {
      permit.status = 'returned';
      this.#deps.dispatch(key, false);
      return;
    }
    const grant = { limiter: this.#key.id, isTimed: this.#ledger.limit.rate !== undefined };
    const answer = await this.#deps.records.permits.grant(key, grant, permit.ticket, roundOf(events ?? []));
    if (hasBegun(record)) permit.begunMs ??= this.#nowMs;
    if (answer === 'ended') permit.status = 'returned';
    else this.#deps.dispatch(key, false);
  }

  /** No worker has the waiter's version, or the waiter was queued before a deploy added `perKey`. */
  async #mustAskAgain(record: WorkflowRecord, events: readonly PermitEvent[] | undefined): Promise<boolean> {
    if (!this.#mayRevoke || events === undefined || roundOf(events) !== undefined || hasBegun(record)) return false;
    const definitions = definitionsOf(record, this.#deps);
    if (definitions.own === undefined) return this.#state.stranded?.versions.includes(record.version) === true;
    if (events.length > 0) return false;
    return (
      needsOthersKeyFunction(definitions, events) ||
      (await buildPermitRequest(definitions, record, 'perKey')) !== undefined
    );
  }

  async #lendStrandedPermits(): Promise<void> {
    const sample = await this.#runs.sampleStranded();
    this.#state.stranded = { checkedMs: this.#nowMs, versions: [...new Set(sample.map(({ version }) => version))] };
    if (sample.length === 0) return;
    await forEachInBatches(this.#ledger.listHolders(), async ({ id }) => {
      const record = await this.#runs.findUnfinished(id);
      if (record === undefined || !this.#runs.isStranded(record)) return;
      if (!(await this.#runs.revokeTypePermit(record))) return;
      this.#returnPermit(id);
      const about = { workflow: record.name, id, version: record.version };
      this.#deps.logger.warn(
        'workflow gave up its concurrency slot because no worker can run it; it queues again when one can',
        about,
      );
    });
  }

  async #audit(): Promise<void> {
    this.#state.auditedMs = this.#nowMs;
    await forEachInBatches(this.#ledger.listHolders(), (holder) => this.#reclaimIfStale(holder));
  }

  #reclaimPermits(): Promise<void> {
    return forEachInBatches(this.#state.ending.splice(0), async (ending) => {
      if (await this.#isPermitInUse(ending)) this.#state.ending.push(ending);
      else if (this.#ledger.findPermit(ending.id) !== undefined) await this.#reclaimIfStale(ending);
    });
  }

  /** Takes the permit back unless its workflow still has it. A workflow that waits for the permit receives it again. */
  async #reclaimIfStale({ id }: PermitWaiter): Promise<void> {
    const record = await this.#runs.findUnfinished(id);
    const events = record === undefined ? [] : await this.#runs.readPermitEvents(id);
    // If the inbox is unreadable, a worker that has the key may be running the workflow.
    if (events === undefined || this.#heldPermitIn(events) !== undefined) return;
    const permit = this.#ledger.findPermit(id);
    if (permit === undefined) return;
    const isAwaited = record?.waits[0]?.limiter === this.#key.id && permitRunIdOf(record) === permit.ticket;
    permit.status = isAwaited && roundOf(events) !== undefined ? 'granted' : 'returned';
  }

  #heldPermitIn(events: readonly PermitEvent[] = []): PermitEvent | undefined {
    return heldPermits(events).find(({ limiter }) => limiter === this.#key.id);
  }

  #returnPermit(id: string): void {
    const permit = this.#ledger.findPermit(id);
    if (permit !== undefined) permit.status = 'returned';
  }

  async #isPermitInUse({ id, ticket }: PermitWaiter): Promise<boolean> {
    const record = await this.#runs.findUnfinished(id);
    return record !== undefined && permitRunIdOf(record) === ticket && record.waits[0]?.isStartDelay !== true;
  }
}
