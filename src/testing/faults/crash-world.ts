// Runs a service in virtual time with one failing call, optionally crashing the process at that call. The embedded
// broker and the stores survive, so a new runtime can recover from them. Runs are deterministic.
import type { Transport } from '../../ports/transport.js';
import type { WorkflowStore } from '../../ports/workflow/workflow-store.js';
import type { DrainReport, Runtime } from '../../handlers/runtime.js';
import { SimulatedProcess, type ProcessOptions } from '../fleet/fleet-process.js';
import { FleetWorld } from '../fleet/fleet-world.js';
import { FaultyTransport, type CountedCall, type Fault } from './faulty-transport.js';

/** Selects which call of the first process fails (1-based, 0 for none) and how it fails. */
export interface Cut {
  readonly at: number;
  readonly fault: Fault;
}

/**
 * Starts the service. The transport carries the process's clock. `store` wraps a store so that its calls can fail too.
 */
export type StartService = (
  transport: Transport,
  store: <S extends object>(store: S, methods: readonly (keyof S)[]) => S,
  workerProcess: SimulatedProcess,
) => Promise<Runtime>;

/** Longer than a call timeout, a graceful shutdown and a resubscribe. */
const DRAIN_CLOCK_ADVANCE_MS = 120_000;

export class CrashWorld extends FleetWorld {
  readonly #failurePoint: Cut;
  readonly #startService: StartService;
  readonly #onCrashed: () => void;
  #faultyTransport: FaultyTransport | undefined;
  #runtime: Runtime | undefined;
  #crashed = false;
  #restarted = false;

  /** @param onGone Called when the process crashes, so that stores can release its ownership. */
  constructor(cut: Cut, start: StartService, onGone: () => void = () => undefined, workflowStore?: WorkflowStore) {
    super('workflowCrashes', { workflowStore });
    this.#failurePoint = cut;
    this.#startService = start;
    this.#onCrashed = onGone;
  }

  /** Calls made by the first process: the range of `Cut.at`. */
  get calls(): number {
    return this.#faultyTransport?.counted ?? 0;
  }

  /** The call that failed, or undefined if it was never reached. */
  get hit(): CountedCall | undefined {
    return this.#faultyTransport?.hit;
  }

  /** Whether the first process crashed. */
  get crashed(): boolean {
    return this.#crashed;
  }

  /** Starts the first process. */
  async start(): Promise<void> {
    const onGone = (): void => {
      this.#crashed = true;
      first.exit();
      this.#onCrashed();
    };
    const first = this.#createProcess(
      (inner, clock) => new FaultyTransport(inner, { ...this.#failurePoint, clock, onGone }),
    );
    const faulty = first.transport as FaultyTransport;
    this.#faultyTransport = faulty;
    this.#runtime = await this.#startService(faulty, (store, methods) => faulty.store(store, methods), first);
  }

  /** Advances time by `ms`. If the process crashed meanwhile, starts a new one and advances by `ms` again. */
  async pass(ms: number): Promise<void> {
    await this.clock.advanceBy(ms);
    if (!this.#crashed || this.#restarted) return;
    await this.restart();
    await this.clock.advanceBy(ms);
  }

  /** Starts a new process on the surviving state, without faults. */
  async restart(): Promise<void> {
    this.#restarted = true;
    const next = this.#createProcess();
    this.#runtime = await this.#startService(next.transport, (store) => store, next);
  }

  /** Shuts the process down gracefully. Returns undefined if it is not running or crashes during shutdown. */
  async drain(deadlineMs?: number): Promise<DrainReport | undefined> {
    const runtime = this.#runtime;
    if (runtime?.state !== 'running') return undefined;
    const draining = runtime.drain({ deadlineMs });
    await this.clock.advanceBy(DRAIN_CLOCK_ADVANCE_MS);
    // A process that crashes during shutdown never returns a report.
    return this.#crashed && !this.#restarted ? undefined : draining;
  }

  /** Returns the subscription's backlog, or 0 if the topic or subscription does not exist. */
  backlog(topic: string, subscription: string): number {
    if (!this.broker.topics().includes(this.broker.fullName(topic))) return 0;
    return this.broker.stats(topic).subscriptions.get(subscription)?.backlog ?? 0;
  }

  #createProcess(wrapTransport?: ProcessOptions['wrapTransport']): SimulatedProcess {
    return new SimulatedProcess(this, { connects: ['steps'], wrapTransport });
  }
}
