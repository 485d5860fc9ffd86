// Implements `flow.map`. An item's step is issued only when an earlier one has ended, so the cost of a turn depends on
// the concurrency and not on the number of items.
import { describeValue } from '../../core/base/errors.js';
import { OptionChecker } from '../../core/base/options.js';
import type { MapOptions, RunningStep, StepCancelMode, StepOptions } from '../define/definition.js';
import { WorkflowError } from '../define/workflow-errors.js';
import type { SettlingRule } from './settling-rule.js';
import { createStepSpec } from './step-command.js';

const DEFAULT_CONCURRENCY = 10;
const STOP_CODES = new Set(['WORKFLOW_CANCELLED', 'WORKFLOW_SCOPE_CANCELLED', 'WORKFLOW_TIMED_OUT']);

export interface MapHost {
  readonly cancellationSignal: AbortSignal;
  /** False once the run is ending. */
  readonly acceptsUpdates: boolean;
  readonly settlingRule: SettlingRule;
}

export type MapArguments = readonly [
  name: string,
  items: readonly unknown[],
  run: (item: unknown, context: RunningStep) => unknown,
  options?: MapOptions<never>,
];
type IssueStep = (
  name: string,
  run: (context: RunningStep) => unknown,
  options?: StepOptions<never, StepCancelMode>,
) => Promise<unknown>;

/** @throws ConfigurationError */
export function checkMapArguments(...[name, items, run, options = {}]: MapArguments): void {
  const check = new OptionChecker(`map ${JSON.stringify(name)}`);
  check.required({ name, run }, { name: 'a non-empty string', run: 'a function' });
  check.nonEmptyString('name', name);
  check.function('run', run);
  if (!Array.isArray(items)) check.problem(`"items" must be an array, got ${describeValue(items)}`);
  if (check.object('options', options, '{ concurrency }')) check.positiveInteger('concurrency', options['concurrency']);
  check.throwIfAny();
  const { concurrency: _concurrency, ...stepOptions } = options;
  createStepSpec(name, () => undefined, stepOptions);
}

export async function mapSteps(
  host: MapHost,
  step: IssueStep,
  ...[name, given, run, options = {}]: MapArguments
): Promise<unknown[]> {
  const { concurrency = DEFAULT_CONCURRENCY, ...stepOptions } = options;
  const items = [...given];
  const results: unknown[] = items.map(() => undefined);
  const errors: unknown[] = [];
  /** The stops that cleanup has put off until its last item. */
  const stops: unknown[] = [];
  let next = 0;
  const finishes = (): boolean => options.onCancel === 'finish' && next < items.length && host.settlingRule.adopt();
  const onError = (error: unknown): void => void (isStop(error) && finishes() ? stops : errors).push(error);
  const runItems = async (): Promise<void> => {
    while (next < items.length && errors.length === 0) {
      const index = next++;
      try {
        results[index] = await step(name, (context) => run(items[index], context), stepOptions);
      } catch (error) {
        onError(error);
      }
    }
  };
  // The concurrency decides the order of the commands. Recording it lets a deploy change it.
  const record = (isCleanup: boolean): Promise<unknown> =>
    step(`${name}: concurrency`, () => concurrency, isCleanup ? { onCancel: 'finish' } : undefined);
  let recorded = 1;
  try {
    const isStopping = host.cancellationSignal.aborted || !host.acceptsUpdates;
    if (items.length > 1) recorded = Number(await record(isStopping && finishes()));
  } catch (error) {
    if (!isStop(error) || !finishes()) throw error;
    stops.push(error);
    recorded = Number(await record(true));
  }
  await Promise.all(Array.from({ length: Math.min(recorded || concurrency, items.length) }, runItems));
  if (errors.length > 0) throw errors[0];
  if (stops.length > 0) throw stops[0];
  return results;
}

function isStop(error: unknown): boolean {
  return error instanceof WorkflowError && STOP_CODES.has(error.code);
}
