// A scenario that the test kit runs many times, each time with another fault.
import { describeValue } from '../../core/base/errors.js';
import type { OptionChecker } from '../../core/base/options.js';
import type { HandlerResolver } from '../../handlers/plan/handler-resolver.js';
import type { RuntimeOptions } from '../../handlers/plan/runtime-options.js';
import type { WorkflowReference } from '../../workflow/define/definition.js';
import { toStoredValue } from '../../workflow/define/plain-value.js';
import type { DefinitionOrClass } from '../../workflow/define/workflow-plans.js';
import type { EventMessage } from '../../workflow/events/event-message.js';
import type { WorkflowStepStubs } from './test-workflow.js';

/** An external action on a workflow, timed relative to the previous event. */
export type CrashEvent = { readonly afterMs: number; readonly workflow: WorkflowReference; readonly id: string } & (
  | { readonly start: unknown }
  | { readonly signal: string; readonly payload?: unknown }
  | { readonly cancel: true }
);

/** A scenario to test. Create a new one for each run, so that side effects do not carry over. */
export interface CrashScenario {
  /** The workflows that each simulated process runs. */
  readonly definitions: readonly DefinitionOrClass[];
  /** Creates the resolver of workflow and handler classes for each simulated process. @default `new Class()` */
  readonly resolve?: (() => HandlerResolver) | undefined;
  /** Stubs that replace the named steps. @default none */
  readonly steps?: WorkflowStepStubs | undefined;
  /** Handlers to run alongside the workflows, such as step workers. Created for each process. @default none */
  readonly handlers?: RuntimeOptions['handlers'] | undefined;
  /** The plugins of the application's config. @default none */
  readonly plugins?: RuntimeOptions['plugins'] | undefined;
  /** The starts, signals and cancellations to send, each at its `afterMs`. */
  readonly events: readonly CrashEvent[];
  /** The maximum time needed after the last event, including crash recovery. @default 10 minutes */
  readonly lastsMs?: number | undefined;
}

export function checkScenarioFactory(newScenario: unknown, check: OptionChecker): void {
  if (typeof newScenario !== 'function') {
    check.problem(`expected a function that returns the scenario, got ${describeValue(newScenario)}`);
  }
}

export function checkScenario(scenario: CrashScenario, check: OptionChecker): void {
  if (!check.object('scenario', scenario, '{ definitions: [order], events: [...] }')) return;
  for (const name of ['definitions', 'events']) {
    if (!Array.isArray(scenario[name])) {
      check.problem(`"${name}" of the scenario must be an array, got ${describeValue(scenario[name])}`);
    }
  }
}

export function toEventMessage(event: CrashEvent, eventId: string): EventMessage {
  const about = { v: 1, id: event.id } as const;
  if ('start' in event) return { ...about, kind: 'start', input: toStoredValue(event.start, 'the input of a start') };
  if ('cancel' in event) return { ...about, kind: 'cancel', eventId };
  return {
    ...about,
    kind: 'signal',
    eventId,
    name: event.signal,
    payload: toStoredValue(event.payload, `signal ${JSON.stringify(event.signal)}`),
  };
}
