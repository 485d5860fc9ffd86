// Tries every way in which a saga can stop: each fault of a provider or a customer, at each step and compensation.
import { ConfigurationError } from '../../core/base/errors.js';
import { checkOptionsArgument, option, type OptionTable } from '../../core/base/option-table.js';
import { OptionChecker } from '../../core/base/options.js';
import { warnVisibly } from '../../system/process-warning.js';
import { checkScenarioFactory } from '../workflow/scenario.js';
import { SAGA_FAULT_KINDS, leadsTo, nameOfFaults, type SagaFault, type SeenStep } from './saga-faults.js';
import { checkSagaScenario, type SagaScenario } from './saga-scenario.js';
import { SagaTrial, type Verdict } from './saga-trial.js';

export interface CheckSagaOptions {
  /** The name of the one fault to try, as a failure prints it. @default every fault */
  readonly only?: string | undefined;
}

interface Failure extends Verdict {
  readonly fault: string;
}

/** In a loop that catches failures, each fault leads to another step. */
const MAX_FAULTS_PER_RUN = 5;
const MAX_FAILURES_SHOWN = 5;

const CHECK_SAGA_OPTIONS = {
  only: option.satisfying('the name of a fault', (name) => typeof name === 'string'),
} satisfies OptionTable<CheckSagaOptions>;

/**
 * Runs a saga once without a fault, and then once for each fault at each step and compensation, children included. The
 * step is refused, its answer is lost, or the saga is cancelled before, during or after it.
 *
 * A run fails if the scenario's `check` throws, or if the effect of a step is neither kept, undone once, nor left to
 * the operator of a stuck run. The call also fails if a step of a saga has no `compensate`.
 * @param newScenario Creates a fresh scenario for each run.
 * @returns The names of the faults that were tried.
 * @throws Error that names the faults whose runs failed; ConfigurationError
 * @example
 * await checkSaga(() => {
 *   const bank = new FakeBank();
 *   return {
 *     definitions: [checkoutWith(bank)],
 *     events: [{ afterMs: 0, workflow: 'checkout', id: 'A-1', start: order }],
 *     check: ({ status }) => status === 'stuck' || assert.equal(bank.cents, status === 'completed' ? 4_000 : 0),
 *   };
 * });
 */
export async function checkSaga(
  newScenario: () => SagaScenario,
  options: CheckSagaOptions = {},
): Promise<readonly string[]> {
  const check = new OptionChecker('checkSaga');
  checkScenarioFactory(newScenario, check);
  checkOptionsArgument(CHECK_SAGA_OPTIONS, options, check);
  check.throwIfAny();
  const { only } = options;
  const tried: string[] = [];
  const failures: Failure[] = [];
  const undeclared = new Set<string>();
  await exploreFaults(async (faults) => {
    const fault = nameOfFaults(faults);
    const isJudged = only === undefined || only === fault;
    if (!isJudged && !leadsTo(faults, only)) return [];
    const scenario = newScenario();
    checkSagaScenario(scenario, check);
    using trial = new SagaTrial(scenario, faults);
    const steps = await trial.play();
    const verdict = isJudged ? await trial.judge() : undefined;
    if (verdict === undefined) return steps;
    tried.push(fault);
    for (const step of steps.filter(isUndeclared)) undeclared.add(`${step.name} of ${step.workflow.name}`);
    if (verdict.problems.length === 0) return steps;
    failures.push({ fault, ...verdict });
    // Every other run would repeat the problems of a run without a fault.
    return faults.length === 0 ? [] : steps;
  });
  if (tried.length === 0) {
    throw new ConfigurationError([`checkSaga: "only" names no fault of this scenario: ${JSON.stringify(only)}`]);
  }
  if (failures.length > 0) throw failuresError(failures, tried.length, undeclared);
  if (undeclared.size > 0) throw new Error(`checkSaga: ${describeUndeclared(undeclared)}`);
  return tried;
}

/** A step that has never succeeded, such as a check that refuses the order, leaves nothing to undo. */
function isUndeclared(step: SeenStep): boolean {
  return !step.isCompensation && step.undo === undefined && step.hasSucceeded && step.isOfSaga();
}

function describeUndeclared(steps: ReadonlySet<string>): string {
  return `these steps do not say how they are compensated: ${[...steps].join(', ')}. Give each a "compensate": a function, 'unnecessary' or 'impossible'`;
}

/**
 * A compensation or a fallback runs only after a fault. Its own faults are added to those of the first run that reached it.
 * @param play returns the steps that ran
 */
async function exploreFaults(play: (faults: readonly SagaFault[]) => Promise<readonly SeenStep[]>): Promise<void> {
  const knownLabels = new Set<string>();
  const queue: (readonly SagaFault[])[] = [[]];
  for (const faults of queue) {
    const newSteps = (await play(faults)).filter(({ label }) => !knownLabels.has(label));
    for (const { label } of newSteps) knownLabels.add(label);
    if (faults.length < MAX_FAULTS_PER_RUN) {
      for (const kind of SAGA_FAULT_KINDS) queue.push(...newSteps.map((step) => [...faults, { kind, step }]));
    } else if (newSteps.length > 0) {
      const labels = newSteps.map(({ label }) => label).join(', ');
      warnVisibly(`checkSaga: tried no fault at ${labels}, which ran only after ${MAX_FAULTS_PER_RUN} other faults`);
    }
  }
}

/** Shows each problem with the first fault that caused it. */
function failuresError(failures: readonly Failure[], runCount: number, undeclared: ReadonlySet<string>): Error {
  const knownProblems = new Set<string>();
  const sections: string[] = [];
  for (const { fault, problems } of failures) {
    if (problems.every((problem) => knownProblems.has(problem))) continue;
    for (const problem of problems) knownProblems.add(problem);
    const lines = problems.flatMap((problem) => problem.trim().split('\n'));
    sections.push([`${fault}:`, ...lines].join('\n  '));
  }
  const hiddenCount = sections.length - MAX_FAILURES_SHOWN;
  const message = [
    `checkSaga: ${failures.length} of ${runCount} runs failed`,
    ...sections.slice(0, MAX_FAILURES_SHOWN),
    ...(hiddenCount > 0 ? [`Runs with other problems: ${hiddenCount}`] : []),
    ...(undeclared.size > 0 ? [`Also, ${describeUndeclared(undeclared)}`] : []),
    `To try one fault alone, pass { only: ${JSON.stringify(failures[0]?.fault)} }`,
  ].join('\n\n');
  const cause = failures.find(({ error }) => error !== undefined)?.error;
  return new Error(message, cause && { cause });
}
