// The results of steps and children that runs have stored, and the fields that the new code misses in them. The code may
// have a fallback for such a field, so it is only a suspect for harm that shows in another way.
import { isCommandEntry } from '../../../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import { fromStoredValue } from '../../../../workflow/define/plain-value.js';
import type { Replayer } from '../base/replayer.js';
import { AS_PRIMITIVE, isPlainData, watchValue } from '../base/stand-ins.js';
import { describeMissingPart } from './missing-parts.js';
import { labelOf, project, rewound } from './run-projection.js';

export interface StoredResult {
  /** Such as `step "fee"`. */
  readonly source: string;
  readonly value: unknown;
}

export function storedResultsOf({ journal }: WorkflowSnapshot): StoredResult[] {
  const commands = journal.filter(isCommandEntry);
  return journal.flatMap((entry) => {
    if (entry.kind !== 'completed' || entry.value === undefined || entry.value === null) return [];
    const recorded = commands[entry.at];
    const isWork = recorded?.command === 'step' || (recorded?.command === 'child' && recorded.awaits !== 'start');
    return isWork ? { source: labelOf(recorded), value: entry.parsed?.value ?? entry.value } : [];
  });
}

/**
 * Replays some runs, and notes the fields that their code reads. A field that any of the `results` has is optional.
 * @returns phrases such as `the code reads "cents", which the recorded value of step "fee" lacks`
 */
export async function findAbsentFields(
  runs: readonly WorkflowSnapshot[],
  results: readonly StoredResult[],
  replayer: Replayer,
): Promise<string[]> {
  const reads = new Map<string, { readonly source: string; readonly path: string }>();
  const intercept = (value: unknown, source: string): unknown =>
    watchValue(value, {
      boxes: false,
      onMissing(path) {
        if (path !== '' && !path.endsWith(AS_PRIMITIVE)) reads.set(`${source} ${path}`, { source, path });
        return false;
      },
    });
  for (const run of runs) {
    await project(replayer, rewound(run, 0), { donor: run.journal, parsesAgain: false, intercept });
  }
  return [...reads.values()].flatMap(({ source, path }) => {
    const own = results.filter((each) => each.source === source);
    if (own.length === 0 || own.some(({ value }) => hasPath(fromStoredValue(value), path.split('.')))) return [];
    return describeMissingPart({ source, path, needsBoxes: false });
  });
}

function hasPath(value: unknown, [name, ...rest]: readonly string[]): boolean {
  if (name === undefined) return value !== undefined;
  if (!isPlainData(value)) return false;
  return (name === '[]' ? Object.values(value) : [value[name]]).some((part) => hasPath(part, rest));
}
