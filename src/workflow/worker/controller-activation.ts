// Runs a controller under its lease until it is idle. It is scheduled like the activation of a workflow.
import { days } from '../../core/base/options.js';
import type {
  AcquiredWorkflow,
  InboxEvent,
  WorkflowKey,
  WorkflowStoreCapabilities,
} from '../../ports/workflow-store.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';
import { Lease } from '../base/lease.js';
import type { Controller } from '../records/controller-record.js';

/**
 * Marks a record that a release with deletion has written. Release 1.0.0 loses a command that it sends during a deletion,
 * so its records first get this mark and one more idle period, by when a rolling upgrade is over.
 */
const DELETABLE_SEED = 'deletable controller';

export interface ControllerDependencies extends ActivationDependencies {
  readonly retentionMs: number;
  readonly capabilities: WorkflowStoreCapabilities;
}

/** A controller without a turn for this long is deleted or written again, so none needs a key for `retentionMs`. */
export function controllerIdleLimitMs(retentionMs: number): number {
  return Math.min(days(1), retentionMs / 4);
}

export class ControllerActivation<State, Command> {
  wasAcquired = false;
  wasWoken = false;
  readonly #key: WorkflowKey;
  readonly #deps: ControllerDependencies;
  readonly #isUnused: (state: State) => boolean | Promise<boolean>;
  readonly #controller: Controller<State, Command>;
  readonly #lease: Lease;
  #isDraining = false;

  /** @param isUnused whether a new controller could take the place of one with this state */
  constructor(
    key: WorkflowKey,
    deps: ControllerDependencies,
    controller: Controller<State, Command>,
    isUnused: (state: State) => boolean | Promise<boolean>,
  ) {
    this.#key = key;
    this.#isUnused = isUnused;
    this.#deps = deps;
    this.#controller = controller;
    this.#lease = new Lease(key, deps, () => this.wake());
  }

  /** @returns the next wake time. @throws store errors; a later run resumes the work */
  async run(): Promise<number | undefined> {
    const acquired = await this.#lease.acquire(undefined, false);
    if (acquired === undefined) return undefined;
    this.wasAcquired = true;
    try {
      return await this.#runUntilIdle(acquired);
    } finally {
      this.#lease.stopRenewing();
    }
  }

  wake(): void {
    this.wasWoken = true;
  }

  drain(): void {
    this.#isDraining = true;
  }

  interrupt(): void {
    this.drain();
  }

  abandon(): void {
    this.#lease.markLost();
  }

  async #runUntilIdle({ record, inbox }: AcquiredWorkflow): Promise<number | undefined> {
    const { input, seed, version, runStartedMs } = record;
    const wasIdle = this.#deps.clock.now() - runStartedMs >= controllerIdleLimitMs(this.#deps.retentionMs);
    let state = input as State;
    let seen = 0;
    let kept: readonly InboxEvent[] = [];
    for (let arrived = inbox; ; arrived = await this.#lease.readInbox(seen)) {
      this.wasWoken = false;
      seen = arrived.at(-1)?.seq ?? seen;
      const events = kept.concat(arrived);
      const commands = events.map(({ payload }) => payload as Command);
      const turn = await this.#controller(state, commands);
      state = turn.state;
      const keptCommands = new Set(turn.keptCommands);
      kept = events.filter(({ payload }) => keptCommands.has(payload));
      const mayEnd = seed === DELETABLE_SEED && wasIdle && seen === 0 && turn.nextRunAt === undefined;
      if (mayEnd && (await this.#isUnused(state)) && (await this.#deleteUnlessCommanded())) return undefined;
      const release = this.#planLeaseRelease(turn.nextRunAt, seen);
      const { released } = await this.#lease.write({
        entries: [],
        outgoing: [],
        consumed: events.filter(({ payload }) => !keptCommands.has(payload)).map(({ seq }) => seq),
        change: { status: 'continued', input: state, seed: DELETABLE_SEED, version },
        ...(release !== undefined && { release }),
      });
      if (released) return release?.wakeMs;
      await this.#deps.yieldToEventLoop();
    }
  }

  /** @returns false if a command has arrived, or if the store cannot do this safely */
  async #deleteUnlessCommanded(): Promise<boolean> {
    const deps = this.#deps;
    if (deps.capabilities.guardsLastWrite !== true) return false;
    if (await deps.storeOnce('deleting a record', async (store) => store.delete === undefined)) return false;
    const end = { change: { status: 'completed' }, release: { seen: 0 }, unlessNewEvent: true } as const;
    const { released } = await this.#lease.write({ entries: [], outgoing: [], consumed: [], ...end });
    // After a crash at this point, the next command or purge deletes the record.
    if (released) await deps.storeOnce('deleting a record', async (store) => store.delete?.(this.#key));
    return released;
  }

  #planLeaseRelease(
    next: 'now' | number | undefined,
    seen: number,
  ): { seen: number; wakeMs: number | undefined } | undefined {
    // Commands may never stop arriving, so a worker that shuts down leaves them to the others.
    if (this.#isDraining) return { seen: Number.MAX_SAFE_INTEGER, wakeMs: this.#deps.clock.now() };
    return next === 'now' ? undefined : { seen, wakeMs: next };
  }
}
