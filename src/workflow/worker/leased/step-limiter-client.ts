// Sends the commands of one run to the limiters of its steps. `limits/step-protocol.ts` explains them.
import type { Clock } from '../../../ports/clock.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import type { WorkflowLimit } from '../../define/limit-options.js';
import { sendInOrder } from '../../limits/limit-protocol.js';
import {
  countFreePermits,
  findActivePermit,
  newLimiterState,
  queueOf,
  type LimiterState,
} from '../../limits/limiter-state.js';
import {
  ONLY_KEY,
  createPermitId,
  previewState,
  stepLimiterKey,
  stepLimitersOf,
  ticketOfRun,
  type StepLimitAddress,
  type StepLimiterCommand,
} from '../../limits/step-protocol.js';
import { isEmpty } from '../../limits/waiter-queue.js';
import type { WorkflowRecords } from '../../storage/workflow-records.js';
import type { Lease } from './lease.js';

/** Each claim reads the commands that no pass has consumed, so a pass is started before the next scan would. */
const MAX_UNCONSUMED_COMMANDS = 100;

export interface StepLimiterClientDependencies {
  readonly records: WorkflowRecords;
  readonly clock: Clock;
  newSeed(): string;
  /** Queues a workflow or controller on this worker. */
  wake(key: WorkflowKey, terminates: boolean): void;
}

/** The news of a permit for its limiter. */
export interface PermitReport {
  readonly kind: 'begun' | 'ending';
  readonly limiter: WorkflowKey;
  readonly id: string;
  readonly begunMs?: number | undefined;
  readonly declared?: WorkflowLimit | undefined;
  /** No step was waiting when this one got its permit. */
  readonly wasClaimed?: boolean | undefined;
}

export class StepLimiterClient {
  readonly #lease: Pick<Lease, 'key' | 'records'>;
  readonly #deps: StepLimiterClientDependencies;

  constructor(lease: Pick<Lease, 'key' | 'records'>, deps: StepLimiterClientDependencies) {
    this.#lease = lease;
    this.#deps = deps;
  }

  /** @returns the id of each claim, and how many of the first ones hold */
  async claim(
    address: StepLimitAddress,
    declared: WorkflowLimit,
    count: number,
  ): Promise<{ readonly ids: readonly string[]; readonly heldCount: number }> {
    const { records } = this.#lease;
    const limiter = stepLimiterKey(address);
    const ids = this.#createIds(count);
    await sendInOrder(ids, (id) => this.#send(records, limiter, { ...this.#about(id), kind: 'claim', declared }));
    const state = await this.#preview(records, limiter);
    if (state?.limit === undefined) return { ids, heldCount: 0 };
    const missing = ids.findIndex((id) => findActivePermit(state, id) === undefined);
    const excess = Math.max(0, -countFreePermits(state, ONLY_KEY, state.limit, this.#deps.clock.now()));
    return { ids, heldCount: Math.max(0, (missing < 0 ? count : missing) - excess) };
  }

  /** Joins the queue once for each element. @returns the ids of the requests */
  async request(
    address: StepLimitAddress,
    declared: WorkflowLimit,
    failedClaims: readonly (string | undefined)[],
  ): Promise<readonly string[]> {
    const limiter = stepLimiterKey(address);
    const ids = this.#createIds(failedClaims.length);
    const commands = ids.map((id, index): StepLimiterCommand => {
      return { ...this.#about(id), kind: 'request', declared, failedClaim: failedClaims[index] };
    });
    await sendInOrder(commands, (command) => this.#send(this.#lease.records, limiter, command));
    this.#deps.wake(limiter, false);
    return ids;
  }

  /** Makes one try, and needs no lease. */
  async report({ kind, limiter, id, begunMs, declared }: PermitReport): Promise<void> {
    await this.#send(this.#deps.records, limiter, { ...this.#about(id), kind, begunMs, declared });
  }

  /** Call after `report`. A pass costs commits, so it is started only if a step may be waiting. */
  async wakeIfNeeded({ limiter, wasClaimed }: PermitReport): Promise<void> {
    if (wasClaimed === true) {
      const state = await this.#preview(this.#deps.records, limiter);
      if (state === undefined || isEmpty(queueOf(state, ONLY_KEY))) return;
    }
    this.#deps.wake(limiter, false);
  }

  async #preview(records: WorkflowRecords, limiter: WorkflowKey): Promise<LimiterState | undefined> {
    const snapshot = await stepLimitersOf(records).read(limiter);
    if (snapshot === undefined || snapshot instanceof Error) return undefined;
    if (snapshot.commands.length >= MAX_UNCONSUMED_COMMANDS) this.#deps.wake(limiter, false);
    return previewState(snapshot);
  }

  #send(records: WorkflowRecords, limiter: WorkflowKey, command: StepLimiterCommand): Promise<void> {
    const { kind, id, atMs: nowMs } = command;
    const initialState = kind === 'claim' || kind === 'request' ? newLimiterState(nowMs) : undefined;
    // A step that has left the queue may still get an offer, and then reports its end again.
    const eventId = kind === 'ending' ? `${kind}/${id}/${this.#deps.newSeed()}` : `${kind}/${id}`;
    return stepLimitersOf(records).send(limiter, { eventId, command, nowMs }, initialState);
  }

  #about(id: string): { readonly id: string; readonly ticket: string; readonly atMs: number } {
    return { id, ticket: ticketOfRun(this.#lease.key), atMs: this.#deps.clock.now() };
  }

  #createIds(count: number): readonly string[] {
    return Array.from({ length: count }, () => createPermitId(this.#deps.clock.now(), this.#deps.newSeed()));
  }
}
