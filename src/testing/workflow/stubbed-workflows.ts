// Options of `Workflows.start` whose steps are watched, and some of them replaced.
import type { Command } from '../../workflow/replay/command.js';
import type { RunningStep, ExtendedStep } from '../../workflow/define/step-options.js';
import { STEP_STUBS_TEST_HOOK, type StepStubs, type WorkflowsOptions } from '../../workflow/base/workflows-options.js';
import type { StepRunTracker } from './step-run-tracker.js';

export function withStepStubs<Options extends Omit<WorkflowsOptions, 'runtime'>>(
  options: Options,
  stubs: Readonly<Record<string, (context: ExtendedStep) => unknown>> = {},
  ledger: StepRunTracker,
): Options {
  const stubFor: StepStubs = ({ name, id }, command) => {
    const step = stepStubNameOf(command);
    const own = Object.hasOwn(stubs, step) ? stubs[step] : undefined;
    // Steps that a handler executes are still sent to that handler.
    const work = own ?? command.step.run;
    if (work === undefined) return undefined;
    const run = (context: RunningStep): unknown => {
      const { idempotencyKey, attempt } = context;
      ledger.recordRun({ workflow: name, id, step, attempt, idempotencyKey });
      return work(context as ExtendedStep);
    };
    return Object.assign(run, { replacesFunction: own !== undefined });
  };
  return { ...options, [STEP_STUBS_TEST_HOOK]: stubFor };
}

function stepStubNameOf({ kind, name }: Command): string {
  return kind === 'compensate' ? `undo ${name}` : name;
}
