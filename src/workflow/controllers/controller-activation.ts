// Runs a controller under its lease until it is idle. It is scheduled like the activation of a workflow.
import type { AcquiredWorkflow, WorkflowKey } from '../../ports/workflow-store.js';
import type { ActivationDependencies } from '../worker/activation-dependencies.js';
import { Lease } from '../worker/lease.js';
import type { Controller } from '../events/controller-record.js';

export class ControllerActivation<State, Command> {
  wasAcquired = false;
  wasWoken = false;
  readonly #deps: ActivationDependencies;
  readonly #controller: Controller<State, Command>;
  readonly #lease: Lease;
  #isDraining = false;

  constructor(key: WorkflowKey, deps: ActivationDependencies, controller: Controller<State, Command>) {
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

  async #runUntilIdle({ record: { input, seed, version }, inbox }: AcquiredWorkflow): Promise<number | undefined> {
    let state = input as State;
    let seen = 0;
    for (let events = inbox; ; events = await this.#lease.readInbox(seen)) {
      this.wasWoken = false;
      seen = events.at(-1)?.seq ?? seen;
      const commands = events.map(({ payload }) => payload as Command);
      const turn = await this.#controller(state, commands);
      state = turn.state;
      const release = this.#planLeaseRelease(turn.nextRunAt, seen);
      const { released } = await this.#lease.write({
        entries: [],
        outgoing: [],
        consumed: events.map(({ seq }) => seq),
        change: { status: 'continued', input: state, seed, version },
        ...(release !== undefined && { release }),
      });
      if (released) return release?.wakeMs;
      await this.#deps.turn();
    }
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
