// Options of `Workflows.start` whose steps are watched, and some of them replaced.
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import type { Command } from '../../workflow/execution/command.js';
import type { StepCommand } from '../../workflow/execution/commands/step.js';
import type { StepStub } from '../../workflow/steps/step-plugins.js';
import type { RunningStep, ExtendedStep } from '../../workflow/define/step-options.js';
import { STEP_STUBS_TEST_HOOK, type StepStubs, type WorkflowsOptions } from '../../workflow/base/workflows-options.js';
import type { StepRunTracker } from './step-run-tracker.js';

/** Called before each attempt. @param stub undefined for a step that a handler executes */
export type WrapStep = (
  workflow: WorkflowKey,
  command: StepCommand,
  stub: StepStub | undefined,
) => StepStub | undefined;

export function withStepStubs<Options extends Omit<WorkflowsOptions, 'runtime'>>(
  options: Options,
  stubs: Readonly<Record<string, (context: ExtendedStep) => unknown>> = {},
  ledger: StepRunTracker,
  wrapStep: WrapStep = (_workflow, _command, stub) => stub,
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
  const wrappedStubFor: StepStubs = (workflow, command) => wrapStep(workflow, command, stubFor(workflow, command));
  return { ...options, [STEP_STUBS_TEST_HOOK]: wrappedStubFor };
}

/** The name of a step in the test kit. */
export function stepStubNameOf({ kind, name }: Command): string {
  return kind === 'compensate' ? `undo ${name}` : name;
}
