// Code that reads or fakes the workflow types. It compiles on 1.1.0, so it must keep compiling unchanged.
import { testWorkflow, type CrashScenario, type TestWorkflowOptions, type WorkflowStepStubs } from 'pulsework/testing';
import type { Flow, JournalEntry, RunningStep, StepOptions } from 'pulsework/workflow';
import { expectTypeOf } from 'vitest';

expectTypeOf<Extract<JournalEntry, { kind: 'command' }>['awaits']>().toEqualTypeOf<
  'start' | 'result' | 'condition' | undefined
>();
expectTypeOf<StepOptions<unknown>['onCancel']>().toEqualTypeOf<'stop' | 'rerun' | undefined>();

declare function fakeStep<R>(name: string, work: unknown, options?: StepOptions<R>): Promise<R>;
export const fakeFlow: Pick<Flow, 'step'> = { step: fakeStep };

declare function fakeStepOfAnyResult(name: string, work: unknown, options?: StepOptions<never>): Promise<never>;
export const plainFakeFlow: Pick<Flow, 'step'> = { step: fakeStepOfAnyResult };

export async function callStubs(
  step: RunningStep,
  stubs: WorkflowStepStubs,
  options: TestWorkflowOptions,
  scenario: CrashScenario,
): Promise<void> {
  stubs['charge']?.(step);
  options.steps?.['charge']?.(step);
  scenario.steps?.['charge']?.(step);
  await testWorkflow([], options);
}
