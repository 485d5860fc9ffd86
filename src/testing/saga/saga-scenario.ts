// The scenario that a test gives to `checkSaga`, and the run that its `check` receives.
import type { OptionChecker } from '../../core/base/options.js';
import type { WorkflowStatus } from '../../core/formats/workflow-journal.js';
import type { ScenarioResult } from '../workflow/scenario-run.js';
import { checkScenario, type CrashScenario } from '../workflow/scenario.js';

/** A saga with its fake providers. Create a new one for each run, so that their state does not carry over. */
export interface SagaScenario extends CrashScenario {
  /**
   * Throws if the fakes hold something wrong after a run. Only the fakes can show that a repeated step or compensation
   * has had its effect twice.
   */
  readonly check: (run: SagaRun) => unknown;
  /** How long the workflows may take after the last event. A run ends as soon as they have. @default 30 days */
  readonly lastsMs?: number | undefined;
}

export interface SagaRun extends Omit<ScenarioResult, 'violations'> {
  /** The name of the injected fault, such as `refused at charge of booking B-1`, or `no fault`. */
  readonly fault: string;
  /** `stuck` if any workflow waits for an operator. Otherwise the status of the workflow that the first event names. */
  readonly status: WorkflowStatus;
}

export function checkSagaScenario(scenario: SagaScenario, check: OptionChecker): void {
  checkScenario(scenario, check);
  check.throwIfAny();
  check.required({ check: scenario.check }, { check: 'a function that asserts what the fakes hold' });
  check.function('check', scenario.check);
  check.durationMs('lastsMs', scenario.lastsMs);
  check.throwIfAny();
}
