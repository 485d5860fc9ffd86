// Finds the outputs of a run that come from `flow.uuid()` or `flow.random()`, by replaying it with other such values.
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import { formatUuid } from '../../../../workflow/values/seeded-values.js';
import type { Replayer } from '../base/replayer.js';
import { findDifferences, type Difference } from '../base/value-comparison.js';
import { outputsOf, type HarmSearch, type Output } from './run-outputs.js';

const OTHER_DRAWS = {
  uuid: (drawn: unknown) => formatUuid(String(drawn).replaceAll('-', '').split('').toReversed().join('')),
  random: (drawn: unknown) => (Number(drawn) + 0.5) % 1,
};

export interface DrawnPart {
  readonly output: Output;
  readonly difference: Difference;
  /** Such as `flow.uuid()`. */
  readonly call: string;
}

export async function findDrawnParts(
  run: WorkflowSnapshot,
  outputs: readonly Output[],
  replayer: Replayer,
  versions: HarmSearch['versions'],
): Promise<DrawnPart[]> {
  const parts: DrawnPart[] = [];
  for (const method of ['uuid', 'random'] as const) {
    let draws = 0;
    const { execution } = await replayer.replay(
      { ...run, inbox: [] },
      {
        flow(flow) {
          const value = (): unknown => {
            draws += 1;
            return OTHER_DRAWS[method](flow[method]());
          };
          return Object.create(flow, { [method]: { value } }) as typeof flow;
        },
      },
    );
    if (draws === 0) continue;
    const others = new Map(outputsOf(execution, versions).map(({ key, value }) => [key, value]));
    for (const output of outputs.filter(({ key }) => others.has(key))) {
      for (const difference of findDifferences(output.value, others.get(output.key))) {
        parts.push({ output, difference, call: `flow.${method}()` });
      }
    }
  }
  return parts;
}
