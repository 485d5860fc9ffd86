// A worker of a test fleet. Its name and its attempt store survive a restart.
import { PulseworkError } from '../../core/base/errors.js';
import type { RunningApplication } from '../../tools/operations/start-application.js';
import type { DrainReport, Runtime } from '../../handlers/runtime.js';
import { AttemptMemory } from '../../stores/memory/memory-attempt-store.js';
import type { Workflows } from '../../workflow/workflows.js';
import type { FleetWorld } from './fleet-world.js';
import { ReleaseProcess, type FleetRelease } from './release-process.js';

/** One worker or service of a `TestFleet`. */
export class FleetWorker {
  /** Such as `worker-2`. */
  readonly name: string;
  readonly #world: FleetWorld;
  readonly #disk = new AttemptMemory();
  #release: FleetRelease;
  #process: ReleaseProcess | undefined;
  #application: RunningApplication | undefined;

  /** @internal */
  constructor(world: FleetWorld, name: string, release: FleetRelease) {
    this.#world = world;
    this.name = name;
    this.#release = release;
  }

  /** The release that the worker was last started with. */
  get release(): FleetRelease {
    return this.#release;
  }

  /** False after a stop, a crash, a failed start or a handler's `fatal`. */
  get isRunning(): boolean {
    return this.#application !== undefined && this.#process?.hasExited === false;
  }

  /** Pass the promises of its methods to `fleet.run`. @throws PulseworkError ILLEGAL_STATE unless the worker runs. */
  get runtime(): Runtime {
    return this.#running.runtime;
  }

  /** The workflow API. The clock runs while a call is awaited. @throws PulseworkError ILLEGAL_STATE */
  get workflows(): Workflows {
    const { workflows, workerProcess } = this.#running;
    if (workflows !== undefined) {
      return this.#world.driver.drive(workflows, (work) => workerProcess.unlessCrashed(work));
    }
    throw new PulseworkError('ILLEGAL_STATE', `the config of ${this.name} has no "workflows"`);
  }

  /** Ends the process at once. Nothing is finished or released, and the worker stays down until it is restarted. */
  crash(): void {
    this.#process?.crash();
  }

  /**
   * Shuts down gracefully, as on SIGTERM, and advances the clock until the process has exited.
   * @throws PulseworkError ILLEGAL_STATE if the worker is not running, or crashes during the shutdown.
   */
  async stop(options?: Parameters<Runtime['drain']>[0]): Promise<DrainReport> {
    const { runtime, workerProcess } = this.#running;
    return this.#world.driver.run(workerProcess.unlessCrashed(runtime.drain(options)), `the shutdown of ${this.name}`);
  }

  /** Like `stop`, but accepts a worker that is down or crashes. @internal */
  async ensureStopped(deadlineMs?: number): Promise<void> {
    try {
      await this.stop({ deadlineMs });
    } catch (error) {
      if (this.isRunning) throw error;
    }
  }

  /** Stops the worker if it is running, and starts it again. @throws the errors of `startApplication`. */
  async restart(release: FleetRelease = this.#release): Promise<void> {
    const workerProcess = new ReleaseProcess(this.#world, this.name, release, this.#disk);
    await this.ensureStopped();
    this.#release = release;
    this.#process = workerProcess;
    this.#application = undefined;
    this.#application = await workerProcess.start();
  }

  get #running(): RunningApplication & { readonly workerProcess: ReleaseProcess } {
    const workerProcess = this.#process;
    if (workerProcess?.hasExited === false && this.#application !== undefined) {
      return { ...this.#application, workerProcess };
    }
    throw new PulseworkError('ILLEGAL_STATE', `${this.name} is not running; call its restart() first`);
  }
}
