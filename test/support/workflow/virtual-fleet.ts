// Runs workers in virtual time on a real database. The clock stands still while a store call is in progress.
import { Runtime, type RuntimeOptions } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { Workflows, type WorkflowStore, type WorkflowsOptions } from 'pulsework/workflow';
import { WORKFLOW_STORE_METHODS } from '../../../src/ports/workflow/workflow-store.js';
import { onEveryStore } from './every-store.js';
import { storeWith } from './store-with.js';

const ignore = (): void => undefined;

export class VirtualFleet {
  readonly clock = new FakeClock();
  readonly broker = new EmbeddedBroker({ clock: this.clock });
  /** The warnings and errors since the latest worker started. */
  readonly logs: string[] = [];
  readonly #createStore: () => WorkflowStore;
  readonly #calls: Promise<unknown>[] = [];
  readonly #runtimes: Runtime[] = [];

  constructor(createStore: () => WorkflowStore) {
    this.#createStore = createStore;
  }

  newStore(): WorkflowStore {
    const inner = this.#createStore();
    const methods = [...WORKFLOW_STORE_METHODS, 'open', 'close'] as const;
    const tracked =
      (name: (typeof methods)[number]) =>
      (...args: unknown[]): unknown => {
        const call = Reflect.apply(inner[name], inner, args) as Promise<unknown>;
        this.#calls.push(call.catch(ignore));
        return call;
      };
    return storeWith(inner, Object.fromEntries(methods.map((name) => [name, tracked(name)])));
  }

  async runtime(handlers: RuntimeOptions['handlers'] = []): Promise<Runtime> {
    const log = (message: string): void => void this.logs.push(message);
    const logger = { debug: ignore, info: ignore, warn: log, error: log };
    const runtime = await Runtime.start({ transport: embedded({ broker: this.broker }), handlers, logger });
    this.#runtimes.push(runtime);
    return runtime;
  }

  async worker(definitions: WorkflowsOptions['definitions'], options: Partial<WorkflowsOptions> = {}) {
    const { runtime = await this.runtime(), store = this.newStore() } = options;
    const workflows = await Workflows.start({ ...options, runtime, store, definitions });
    this.logs.length = 0;
    return workflows;
  }

  async advanceBy(ms: number): Promise<void> {
    const endMs = this.clock.now() + ms;
    await this.#settle();
    while (this.clock.now() < endMs) {
      await this.clock.advanceBy(Math.min(this.clock.pendingTimers[0] ?? Infinity, endMs - this.clock.now()));
      await this.#settle();
    }
  }

  /** Advances by `ms` during a call. A rejection waits for that too, because two advances would outrun a store call. */
  async during<T>(call: Promise<T>, ms: number): Promise<T> {
    await Promise.all([call.catch(ignore), this.advanceBy(ms)]);
    return call;
  }

  /** Resolves after `ms` of virtual time, like the work of a step. */
  pause(ms: number): Promise<void> {
    return new Promise((resolve) => void this.clock.setTimer(ms, resolve));
  }

  async stopWorkers(): Promise<void> {
    await Promise.all([...this.#runtimes.splice(0).map((runtime) => runtime.close()), this.advanceBy(0)]);
  }

  async #settle(): Promise<void> {
    do {
      await Promise.all(this.#calls.splice(0));
      await this.clock.advanceBy(0);
    } while (this.#calls.length > 0);
  }
}

export function inVirtualTime(title: string, body: (fleet: VirtualFleet) => Promise<void>): void {
  onEveryStore(title, async ({ newStore }) => {
    const fleet = new VirtualFleet(newStore);
    try {
      await body(fleet);
    } finally {
      await fleet.stopWorkers();
    }
  });
}
