// Wraps the function of a step attempt, and describes the attempt to plugins.
import { sharedGetter } from '../../core/base/shared-getter.js';
import { isObservable } from '../../core/handler/discarded-observable.js';
import { MISTAKE_WARNINGS } from '../../core/handler/mistake-warnings.js';
import { poison } from '../../core/outcome/outcome.js';
import type { StepCall } from '../../ports/plugin.js';
import type { RunningStep } from '../define/step-options.js';
import { fromStoredValue } from '../define/plain-value.js';
import type { Command } from '../execution/command.js';
import type { Execution } from '../execution/execution.js';

export type StepFunction = (context: RunningStep) => unknown;
/** From the test kit. Unless it replaces the step's function, it only watches it, and the step keeps its transaction. */
export type StepStub = StepFunction & { readonly replacesFunction?: boolean };
export type AroundStep = (step: StepCall, run: () => unknown) => unknown;

const withSignal = sharedGetter('signal');
const withWorkflowInput = sharedGetter('workflowInput');

export function withPlugins(
  around: AroundStep | undefined,
  { record, attributes }: Execution,
  { name, kind }: Command,
  run: StepFunction,
): StepFunction {
  if (around === undefined) return run;
  return (context) => {
    const fields = {
      workflow: { name: record.name, id: record.id },
      name,
      isCompensation: kind === 'compensate',
      attempt: context.attempt,
      idempotencyKey: context.idempotencyKey,
      attributes: attributes.current,
    };
    const step = withWorkflowInput(
      withSignal(fields, () => context.signal),
      () => fromStoredValue(record.input),
    );
    return around(step, () => run(context));
  };
}

/** For a compensation, whose result is discarded. It is not retried, because the Observable may have done its work. */
export function rejectingObservable(run: StepFunction): StepFunction {
  return async (context) => {
    const result: unknown = await run(context);
    return isObservable(result) ? poison(MISTAKE_WARNINGS.discardedObservable) : result;
  };
}
