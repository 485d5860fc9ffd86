// A process of `testFleet`, which runs a release beside other processes on one machine.
import { PulseworkError } from '../../core/base/errors.js';
import type { PulseworkConfig } from '../../tools/operations/config.js';
import type { RunningApplication } from '../../tools/operations/start-application.js';
import type { LogFields, LogLineLevel, Logger } from '../../ports/logger.js';
import type { Plugin } from '../../ports/plugin.js';
import { memoryAttemptStore, type AttemptMemory } from '../../stores/memory/memory-attempt-store.js';
import { loadStepAnalysis } from '../../workflow/define/step-mutations.js';
import { seededRandom } from '../runtime/seeded-random.js';
import { planTestRuntime, type TestConfig } from '../runtime/test-runtime-options.js';
import { mistakesOnlyLogger } from '../runtime/visible-mistakes.js';
import { SimulatedProcess, type FleetProcess, type ProcessOptions } from './fleet-process.js';
import type { FleetWorld } from './fleet-world.js';
import { shareResolver } from './shared-resolvers.js';

/** Hooks and resolvers may load modules or read files, which takes real time. */
const REAL_START_MS = 2_000;

const PROCESS_OPTIONS: ProcessOptions = {
  connects: ['outbox', 'handlers', 'steps'],
  standsBy: true,
  // Consumer names decide which worker gets a key, so they must be the same in every run of a test.
  processLabel: 'test-fleet:1',
};

/**
 * A config that all workers share, or a function that creates one for each process. With a plain config, the workers
 * share its plugins and container, and each calls its hooks. The fleet leaves out the `dashboard` and `healthEndpoint`
 * plugins, unless the function creates them with `port: 0`.
 */
export type FleetRelease =
  | Omit<TestConfig, 'workflowStore'>
  | ((process: FleetProcess) => Omit<TestConfig, 'workflowStore'>);

export class ReleaseProcess extends SimulatedProcess {
  readonly config: PulseworkConfig;
  readonly #world: FleetWorld;
  readonly #name: string;
  readonly #disk: AttemptMemory;
  readonly #crashed = Promise.withResolvers<void>();

  /** @throws ConfigurationError */
  constructor(world: FleetWorld, name: string, release: FleetRelease, disk: AttemptMemory) {
    super(world, PROCESS_OPTIONS);
    this.#world = world;
    this.#name = name;
    this.#disk = disk;
    const fleetProcess: FleetProcess = {
      name,
      clock: this.clock,
      sleep: (ms, signal) => this.#sleep(ms, signal),
      crash: () => new Promise(() => this.crash()),
    };
    this.config = this.#configOf(typeof release === 'function' ? release(fleetProcess) : release);
  }

  /** Advances the clock until the application has started. The process exits when its runtime closes. */
  async start(): Promise<RunningApplication> {
    // The virtual clock would not wait for the parser to load.
    if (this.config.workflows !== undefined) await loadStepAnalysis();
    const exit = (): void => this.exit();
    const starting = this.startApplication(this.config);
    starting.then(({ runtime }) => runtime.closed).then(exit, exit);
    return this.#world.driver.run(this.unlessCrashed(starting), `the start of ${this.#name}`, REAL_START_MS);
  }

  /** The work of a crashed process never ends. @throws PulseworkError ILLEGAL_STATE if the process crashes first. */
  unlessCrashed<T>(work: Promise<T>): Promise<T> {
    const fail = (): never => {
      throw new PulseworkError('ILLEGAL_STATE', `${this.#name} has crashed; restart it, or use another worker`);
    };
    return Promise.race([work, this.#crashed.promise.then(fail)]);
  }

  crash(): void {
    this.exit();
    // A start still succeeds if its first message causes the crash.
    this.#world.clock.nextTurn(() => this.#crashed.resolve());
  }

  override exit(): void {
    // The next process of the worker may have the disk by now.
    if (!this.hasExited) this.#disk.processDied();
    super.exit();
  }

  #configOf(given: TestConfig): PulseworkConfig {
    const world = this.#world;
    world.processCount += 1;
    const store = this.connectStore(world.workflowStore);
    const plan = planTestRuntime(given, {
      name: 'testFleet',
      defaults: { random: seededRandom(`fleet process ${world.processCount}`) },
      transport: this.transport,
      plugin: this.createSettlementRecorder('pulsework-test-fleet'),
      workflowStore: store,
    });
    world.addApplication(plan);
    if (given.status) world.unreadReports.addWorker(this.clock, plan.fullName);
    const resolve = shareResolver(given.resolve, this.clock);
    const workflowResolver = given.workflows?.resolve;
    const replaced = {
      store,
      resolve: workflowResolver === given.resolve ? resolve : shareResolver(workflowResolver, this.clock),
    };
    const config = {
      ...plan.config,
      resolve,
      plugins: plan.config.plugins?.filter((plugin) => !listensOnFixedPort(plugin)),
      status: given.status,
      logger: this.#createLogger(given.logger),
      attemptStore: given.attemptStore && memoryAttemptStore({ memory: this.#disk }),
      workflows: given.workflows && { ...given.workflows, ...replaced },
    };
    const { strict, stepResults } = world.options;
    return this.adapt(config, { strict: given.strict ?? strict, stepResults: given.stepResults ?? stepResults });
  }

  #createLogger(inner: Logger = mistakesOnlyLogger('testFleet')): Logger {
    const isRecorded = (level: LogLineLevel): level is 'warn' | 'error' => level === 'warn' || level === 'error';
    const at =
      (level: LogLineLevel) =>
      (message: string, fields: LogFields = {}): void => {
        if (this.hasExited) return;
        if (isRecorded(level)) this.#world.logs.push({ worker: this.#name, level, message, fields });
        inner[level](message, fields);
      };
    const isEnabled = (level: LogLineLevel): boolean => isRecorded(level) || inner.isEnabled?.(level) !== false;
    return { isEnabled, debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error') };
  }

  #sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.hasExited) return;
      signal?.throwIfAborted();
      const abort = (): void => {
        timer.cancel();
        if (!this.hasExited) reject(signal?.reason as Error);
      };
      const timer = this.clock.setTimer(ms, () => {
        signal?.removeEventListener('abort', abort);
        resolve();
      });
      signal?.addEventListener('abort', abort, { once: true });
    });
  }
}

/** All processes of a fleet are on one machine, where only one of them could open that port. */
function listensOnFixedPort({ name, options }: Plugin & { readonly options?: { readonly port?: number } }): boolean {
  return (name === 'dashboard' || name === 'health-endpoint') && options !== undefined && options.port !== 0;
}
