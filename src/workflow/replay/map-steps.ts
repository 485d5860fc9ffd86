// Implements `flow.map`. An item's step is issued only when an earlier one has ended, so the cost of a turn depends on
// the concurrency and not on the number of items.
import { describeValue } from '../../core/base/errors.js';
import { OptionChecker } from '../../core/base/options.js';
import type { MapOptions, RunningStep, StepCancelMode, StepOptions } from '../define/definition.js';
import { createStepSpec } from './step-command.js';

const DEFAULT_CONCURRENCY = 10;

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

export async function mapSteps(step: IssueStep, ...[name, given, run, options = {}]: MapArguments): Promise<unknown[]> {
  const { concurrency = DEFAULT_CONCURRENCY, ...stepOptions } = options;
  const items = [...given];
  const results: unknown[] = items.map(() => undefined);
  const errors: unknown[] = [];
  let next = 0;
  const runItems = async (): Promise<void> => {
    while (next < items.length && errors.length === 0) {
      const index = next++;
      try {
        results[index] = await step(name, (context) => run(items[index], context), stepOptions);
      } catch (error) {
        errors.push(error);
      }
    }
  };
  // The concurrency decides the order of the commands. Recording it lets a deploy change it.
  const recorded = items.length <= 1 ? 1 : Number(await step(`${name}: concurrency`, () => concurrency));
  await Promise.all(Array.from({ length: Math.min(recorded || concurrency, items.length) }, runItems));
  if (errors.length > 0) throw errors[0];
  return results;
}
