// Workers of any release on one broker and one store, in virtual time. `testFleet` can only run this release.
import { seconds, type Clock, type Runtime } from 'pulsework';
import { EmbeddedBroker, embedded, type EmbeddedTransport } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { memoryWorkflowStore, type WorkflowClient, type WorkflowStore } from 'pulsework/workflow';
import { CrashableClock } from '../../../src/testing/faults/crashable-clock.js';
import { interceptMethods } from '../../../src/testing/faults/intercept-methods.js';
import { SimulatedDatabase } from '../../../src/testing/faults/simulated-database.js';
import { ClockDriver } from '../../../src/testing/runtime/clock-driver.js';
import { seeded } from '../../support/seeded.js';
import { current, storeOfRelease, type Release } from '../../support/workflow/two-releases.js';
import { paymentHandlers } from './payment-service.js';
import { Provider } from './provider.js';
import type { Order } from './story.js';
import { sagaDefinitions } from './workflows.js';

export interface Process {
  readonly release: Release;
  readonly clock: Clock;
}

interface RunningProcess extends Process {
  readonly clock: CrashableClock;
  readonly transport: EmbeddedTransport;
  readonly runtime: Runtime;
}

/** Most of a story is idle hours, which the default interval would fill with polls. */
const SCAN_INTERVAL_MS = seconds(30);
/** Shorter than many steps, so that a shutdown aborts them. */
const DRAIN_DEADLINE_MS = seconds(2);

export class Fleet {
  readonly clock = new FakeClock();
  readonly store: WorkflowStore;
  readonly provider: Provider;
  /** The error of each run that a worker has blocked, by the run's id. */
  readonly blockedRuns = new Map<string, string>();
  readonly #broker = new EmbeddedBroker({ clock: this.clock });
  readonly #database: SimulatedDatabase;
  readonly #driver = new ClockDriver(this.clock, () => this.clock.advanceBy(0));
  readonly #workers: RunningProcess[] = [];
  readonly #clients: RunningProcess[] = [];
  #processCount = 0;

  constructor(orders: readonly Order[], store: WorkflowStore = memoryWorkflowStore()) {
    this.store = store;
    this.provider = new Provider(this.clock, orders);
    this.#database = new SimulatedDatabase(this.clock, store);
  }

  /** Advances the clock until `work` ends. */
  run<T>(work: Promise<T>): Promise<T> {
    return this.#driver.run(work, 'a call');
  }

  /** Starts the workers, or replaces them one at a time. */
  async deploy(releases: readonly Release[]): Promise<void> {
    await this.store.open();
    for (const [index, release] of releases.entries()) await this.restart(index, release);
  }

  async restart(index: number, release: Release = this.#workers[index]!.release): Promise<void> {
    const worker = this.#workers[index];
    if (worker !== undefined && !worker.clock.hasCrashed) {
      await this.run(worker.runtime.drain());
      this.#kill(worker);
    }
    this.#workers[index] = await this.run(this.#startWorker(release));
  }

  async crashAndRestart(index: number): Promise<void> {
    this.#kill(this.#workers[index]!);
    await this.restart(index);
  }

  async isolateDatabaseFor(ms: number): Promise<void> {
    this.#database.setDown(true);
    await this.clock.advanceBy(ms);
    this.#database.setDown(false);
  }

  /** A database outage does not affect the client. */
  async connectClient(release: Release): Promise<WorkflowClient> {
    const process = await this.run(this.#startProcess(release, false));
    this.#clients.push(process);
    const wakingStore = interceptMethods(this.store, (_, call) => {
      this.#database.polls.keepPolling(2 * SCAN_INTERVAL_MS);
      return call();
    });
    const store = this.#storeOf(release, wakingStore);
    const contracts = sagaDefinitions(process, this.provider);
    return this.run(release.WorkflowClient.connect({ runtime: process.runtime, store, contracts }));
  }

  close(): void {
    for (const process of [...this.#workers, ...this.#clients]) this.#kill(process);
  }

  /** Each worker also runs the payment service, so crashes and deploys reach remote steps too. */
  async #startWorker(release: Release): Promise<RunningProcess> {
    const process = await this.#startProcess(release, true);
    await release.Workflows.start({
      runtime: process.runtime,
      store: this.#storeOf(release, this.#database.connect(this.store, process.clock)),
      definitions: sagaDefinitions(process, this.provider),
      scanIntervalMs: SCAN_INTERVAL_MS,
    });
    return process;
  }

  async #startProcess(release: Release, servesPayments: boolean): Promise<RunningProcess> {
    const clock = new CrashableClock(this.clock);
    const transport = embedded({ broker: interceptMethods(this.#broker, (_, call) => call(), { clock }) });
    this.#processCount += 1;
    const runtime = await release.Runtime.start({
      transport,
      clock,
      random: seeded(this.#processCount),
      handlers: servesPayments ? paymentHandlers({ release, clock }, this.provider) : [],
      drainDeadlineMs: DRAIN_DEADLINE_MS,
      logger: release.consoleLogger({ level: 'silent' }),
      plugins: [
        {
          name: 'blocked-runs',
          onWorkflowStatus: ({ workflow, status, error }) => {
            if (status === 'blocked') this.blockedRuns.set(workflow.id, String(error?.message));
          },
        },
      ],
    });
    return { release, clock, transport, runtime };
  }

  #storeOf(release: Release, store: WorkflowStore): WorkflowStore {
    return release === current ? store : storeOfRelease(release, store);
  }

  #kill({ clock, transport }: RunningProcess): void {
    if (clock.hasCrashed) return;
    clock.crash();
    this.#database.disconnect(clock);
    transport.destroy();
  }
}
