// Follows which runs need each patch, to tell when it can be retired and whether it was retired too early.
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import { entriesOfKind } from '../../../../core/formats/decoded-entry.js';
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import type { Execution } from '../../../../workflow/execution/execution.js';
import { LARGE_HISTORY_PATCH, recordedPatches } from '../../../../workflow/execution/flow/patches.js';
import { lastPassedTurn } from '../../../../workflow/execution/turns.js';
import { MAX_EXAMPLES } from '../base/tally.js';
import type { RehearsalFinding } from '../base/types.js';

/** Per version, in case the names are generated. */
const MAX_PATCHES = 100;
/** Later turns count as this one. */
const MAX_TURN = 200;

export type PatchUse = { readonly name: string } & (
  | { readonly use: 'patched' | 'unpatched' | 'retired' }
  /** For a retired patch: the turn in which the run took it, or the last turn that a run without it has finished. */
  | { readonly use: 'recorded' | 'unrecorded'; readonly turn: number }
);

interface Runs {
  count: number;
  readonly examples: string[];
}

export interface PatchUsage {
  readonly name: string;
  patched: number;
  readonly unpatched: Runs;
  /** The earliest turn in which a run took the patch while it was a condition. */
  recordedTurn?: number;
  /** Set if some finished runs took the patch, and younger ones did not reach it. */
  isInBranch?: true;
  /** Set if a worker has run a release in which the patch is retired. */
  wasRetired?: true;
  /** The runs that are older than every run with the patch, by their last finished turn. */
  readonly unrecordedByTurn: Record<number, Runs>;
}

/** Call it before the run receives new events. */
export function patchUsesOf({ workflow, patches }: Execution, { record, journal }: WorkflowSnapshot): PatchUse[] {
  const { retired = [] } = workflow.options.patches ?? {};
  if (patches.answers.size + retired.length === 0) return [];
  const recorded = new Set(recordedPatches(journal).map(({ name }) => name));
  const asked = [...patches.answers].flatMap(([name, isPatched]): PatchUse[] =>
    name === LARGE_HISTORY_PATCH || (isPatched && !recorded.has(name))
      ? []
      : [{ name, use: isPatched ? 'patched' : 'unpatched' }],
  );
  const ofRetired = retired.flatMap((name): PatchUse[] => {
    if (!recorded.has(name)) {
      return [{ name, use: 'unrecorded', turn: lastPassedTurn({ record, journal }) }];
    }
    const turn = turnOfPatch(journal, name);
    return [turn === undefined ? { name, use: 'retired' } : { name, use: 'recorded', turn }];
  });
  return [...asked, ...ofRetired];
}

/** Returns the turn in which a run took the patch while it was a condition. */
export function turnOfPatch(journal: WorkflowSnapshot['journal'], name: string): number | undefined {
  return entriesOfKind(journal, 'patch').find((each) => each.name === name && each.declared !== 'retired')?.turn;
}

/** The runs must be added oldest first. */
export function addPatchUse(usages: PatchUsage[], use: PatchUse, id: () => string): void {
  let usage = usages.find(({ name }) => name === use.name);
  if (usage === undefined && usages.length >= MAX_PATCHES) return;
  if (usage === undefined) {
    usages.push((usage = { name: use.name, patched: 0, unpatched: { count: 0, examples: [] }, unrecordedByTurn: {} }));
  }
  const addTo = (runs: Runs): void => {
    runs.count += 1;
    if (runs.count <= MAX_EXAMPLES) runs.examples.push(id());
  };
  if (use.use === 'patched') usage.patched += 1;
  if (use.use === 'retired') usage.wasRetired = true;
  if (use.use === 'unpatched') addTo(usage.unpatched);
  if (use.use === 'recorded') usage.recordedTurn = Math.min(use.turn, usage.recordedTurn ?? MAX_TURN);
  // A younger run may lack the patch because it took another branch.
  if (use.use === 'unrecorded' && use.turn >= 0 && usage.recordedTurn === undefined) {
    addTo((usage.unrecordedByTurn[Math.min(use.turn, MAX_TURN)] ??= { count: 0, examples: [] }));
  }
}

/** @param workflow such as `"order" version 1` */
export function patchFindings(usage: PatchUsage, workflow: string): RehearsalFinding[] {
  const { patched, unpatched, recordedTurn, unrecordedByTurn } = usage;
  const patch = `patch ${JSON.stringify(usage.name)} of ${workflow}`;
  const check = 'versions';
  if (unpatched.count > 0) {
    return [
      {
        check,
        status: 'info',
        message: `${patch} is still needed by ${pluralizeCount(unpatched.count, 'run')}`,
        ...unpatched,
      },
    ];
  }
  if (patched > 0) {
    const fix =
      'once every worker has the patch and no older run will be retried or forked, remove the condition and move the name to "patches.retired"';
    return [{ check, status: 'info', message: `no unfinished run needs ${patch}`, fix }];
  }
  const past = Object.entries(unrecordedByTurn).flatMap(([turn, runs]) =>
    Number(turn) >= (recordedTurn ?? 0) ? runs : [],
  );
  const count = past.reduce((sum, runs) => sum + runs.count, 0);
  if (count === 0) return [];
  const isCertain = recordedTurn !== undefined && usage.isInBranch !== true;
  return [
    {
      check,
      status: isCertain ? 'error' : (usage.isInBranch ?? usage.wasRetired) ? 'warning' : 'unchecked',
      identity: ['retired patch', patch],
      message: `${patch} is retired, but ${pluralizeCount(count, 'run')} ${isCertain ? 'passed' : 'may have passed'} it unpatched and would switch to the patched code`,
      count,
      examples: past.flatMap(({ examples }) => examples).slice(0, MAX_EXAMPLES),
      fix: 'keep the condition and the name in "patches.current" until these runs have ended and will not be retried',
    },
  ];
}
