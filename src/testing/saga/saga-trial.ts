// Runs a saga's scenario once with the given faults, and judges the run.
import { toError } from '../../core/base/errors.js';
import { OptionChecker, days } from '../../core/base/options.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { workflowNameOf } from '../../workflow/define/definition.js';
import { readDefinitions, type UninstantiatedWorkflow } from '../../workflow/define/workflow-plans.js';
import { ScenarioRun, type ScenarioResult } from '../workflow/scenario-run.js';
import { auditSaga } from './effect-audit.js';
import { findFailedScopes } from './failed-scopes.js';
import { FaultInjector } from './fault-injector.js';
import { RunRecorder, findOutermostRun } from './recorded-runs.js';
import { SagaClock } from './saga-clock.js';
import { nameOfFaults, type SagaFault, type SeenStep } from './saga-faults.js';
import type { SagaRun, SagaScenario } from './saga-scenario.js';

const DEFAULT_DURATION_MS = days(30);
/** Scans only cost time, because no worker crashes. Ended workflows stay for the scenario's `check`. */
const WORKER_OPTIONS = { scanIntervalMs: days(1), retentionMs: days(3_650) };

export interface Verdict {
  readonly problems: readonly string[];
  /** The error of the scenario's `check`. */
  readonly error: Error | undefined;
}

export class SagaTrial implements Disposable {
  readonly #scenario: SagaScenario;
  readonly #faults: readonly SagaFault[];
  readonly #definitions: readonly UninstantiatedWorkflow[];
  readonly #recorder: RunRecorder = new RunRecorder((key, write) => this.#injector.onWritten(key, write));
  readonly #injector: FaultInjector;
  readonly #run: ScenarioRun;
  readonly #clock: SagaClock;

  /** @throws ConfigurationError for invalid definitions */
  constructor(scenario: SagaScenario, faults: readonly SagaFault[]) {
    this.#scenario = scenario;
    this.#faults = faults;
    const check = new OptionChecker('checkSaga');
    this.#definitions = readDefinitions(scenario.definitions, scenario.resolve !== undefined, check);
    check.throwIfAny();
    this.#injector = new FaultInjector(faults, {
      clock: () => this.#run.world.clock,
      cancel: (workflow) => this.#cancelSagaOf(workflow),
      awaitFake: (call) => this.#clock.awaitFake(call),
    });
    const { store } = this.#recorder;
    const { definitions, events, handlers, plugins, steps } = scenario;
    this.#run = new ScenarioRun(
      { definitions, events, handlers, plugins, steps, resolve: scenario.resolve?.bind(scenario) },
      { store, wrapStep: this.#injector.wrapStep, plugin: this.#injector.plugin, workerOptions: WORKER_OPTIONS },
    );
    const { clock, broker } = this.#run.world;
    this.#clock = new SagaClock({ clock, broker, store, workflows: this.#definitions });
  }

  /** @returns the steps and compensations that ran */
  async play(): Promise<readonly SeenStep[]> {
    await this.#run.play((ms) => this.#clock.pass(ms));
    await this.#clock.passUntilIdle(this.#scenario.lastsMs ?? DEFAULT_DURATION_MS);
    return this.#injector.steps;
  }

  async judge(): Promise<Verdict> {
    const { violations, ...result } = await this.#run.readResult();
    const runs = await this.#recorder.readRuns();
    const { steps } = this.#injector;
    const failedScopes = await findFailedScopes(runs, this.#definitions, this.#scenario.resolve?.());
    const problems = [...violations, ...auditSaga({ runs, steps, failedScopes })];
    if (problems.length === 0) problems.push(...this.#findUntestedWork());
    try {
      const run = { ...result, fault: nameOfFaults(this.#faults), status: this.#statusOf(result) };
      if ((await this.#scenario.check(run)) === false) problems.push('"check" returned false');
      return { problems, error: undefined };
    } catch (thrown) {
      const error = toError(thrown);
      return { problems: [...problems, `"check" failed: ${error.message}`], error };
    }
  }

  /** Dispose of a trial before the next one begins. */
  [Symbol.dispose](): void {
    this.#run.forgetRecords();
    this.#run.world.releaseUserStores();
  }

  #findUntestedWork(): readonly string[] {
    const { steps, missedFaults } = this.#injector;
    if (steps.length === 0) return ['no step ran, so there is nothing to check'];
    return missedFaults.map(
      ({ step }) => `${step.label} did not run this time; create new fakes for each run, and use fixed ids`,
    );
  }

  #statusOf({ workflows }: Pick<ScenarioResult, 'workflows'>): SagaRun['status'] {
    if (workflows.some(({ status }) => status === 'stuck')) return 'stuck';
    const [first] = this.#scenario.events;
    const record = workflows.find(({ name, id }) => name === workflowNameOf(first?.workflow) && id === first?.id);
    return record?.status ?? 'running';
  }

  async #cancelSagaOf(key: WorkflowKey): Promise<void> {
    const runs = await this.#recorder.readRuns();
    const run = runs.findLast(({ record }) => record.name === key.name && record.id === key.id);
    const { name, id } = run === undefined ? key : findOutermostRun(run, runs).record;
    await this.#run.send({ afterMs: 0, workflow: name, id, cancel: true });
  }
}
