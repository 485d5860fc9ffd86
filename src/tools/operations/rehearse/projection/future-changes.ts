// Selects the changes in completed runs that also await the runs that wait.
import { groupBy } from '../../../../core/base/group-by.js';
import { isCommandEntry } from '../../../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import type { Change, CompletedReplay, Divergence } from './completed-replay.js';
import { MissingPartSearch, describeMissingPart, sourcesOf } from './missing-parts.js';
import { keysOfCommands, labelOf, recordedKeysOf } from './run-projection.js';
import { pathOf } from './run-sample.js';
import type { Replayer } from '../base/replayer.js';

/** Each costs a few dozen replays. */
const MAX_DIVERGENCES_EXAMINED = 5;
/** Below this probability, it is no coincidence that the latest runs agree with the new code. */
const COINCIDENCE = 0.01;

export interface FutureChange extends Pick<Change, 'kind' | 'text'> {
  /** The completed runs that show it. */
  readonly ids: readonly string[];
}

/** @param replays newest first */
export async function findFutureChanges(
  replays: readonly CompletedReplay[],
  waiting: readonly WorkflowSnapshot[],
  replayer: Replayer,
): Promise<FutureChange[]> {
  const pasts = waiting.map((run) => ({ run, keys: new Set(recordedKeysOf(run)) }));
  const runsBefore = (key: string): WorkflowSnapshot[] => pasts.flatMap(({ run, keys }) => (keys.has(key) ? [] : run));
  const changes = replays.flatMap((replay) => replay.changes.map((change) => ({ ...change, replay })));
  const diverged = replays.flatMap(({ divergence, harm }, index) =>
    divergence?.skipsRecorded === true && harm === undefined
      ? { divergence, replay: replays[index] as CompletedReplay }
      : [],
  );
  const byBranch = groupBy(
    diverged,
    ({ divergence: { key, requested } }) => `${key} ${requested && labelOf(requested)}`,
  );
  const explained = new Set<CompletedReplay>();
  for (const [kind, group] of [...byBranch].slice(0, MAX_DIVERGENCES_EXAMINED)) {
    const [{ replay, divergence }] = group;
    const text = await describeOtherBranch(replay, divergence, runsBefore(divergence.key), replays, replayer);
    if (text === undefined) continue;
    for (const each of group) explained.add(each.replay);
    if (text !== '') changes.push(...group.map((each) => ({ key: divergence.key, kind, text, replay: each.replay })));
  }
  const isOwn = (change: Change & { replay: CompletedReplay }): boolean =>
    !explained.has(change.replay) || !change.replay.changes.some(({ text }) => text === change.text);
  const ahead = changes.filter((change) => isOwn(change) && runsBefore(change.key).length > 0);
  return [...groupBy(ahead, ({ kind }) => kind).values()].flatMap((group) => {
    const changed = new Set(group.map(({ replay }) => replay));
    if (isFromEarlierDeploy(changed, replays)) return [];
    return { kind: group[0].kind, text: group[0].text, ids: [...changed].map(({ run }) => run.record.id) };
  });
}

/** @returns undefined if the code was merely edited, and an empty string if the waiting runs are not affected */
async function describeOtherBranch(
  { run }: CompletedReplay,
  { at, key, recorded, requested }: Divergence,
  waiting: readonly WorkflowSnapshot[],
  all: readonly CompletedReplay[],
  replayer: Replayer,
): Promise<string | undefined> {
  const text = `${requested === undefined ? 'end' : `go on to ${labelOf(requested)}`} instead of ${labelOf(recorded)}`;
  const causes = new MissingPartSearch(
    replayer,
    run,
    async ({ execution }) => keysOfCommands(execution.commands)[at] === key,
  );
  let isExplained = false;
  for (const each of waiting) {
    const cause = await causes.findCause(sourcesOf(each));
    if (typeof cause === 'object') return `${text}, because ${describeMissingPart(cause)}`;
    isExplained ||= cause === 'future';
  }
  if (isExplained) return '';
  // Another run with the same past took the branch that this one would take now.
  const past = recordedKeysOf(run).slice(0, at).join();
  const isKnownBranch = all.some(({ run: other }) => {
    const next = other.journal.filter(isCommandEntry)[at];
    const isSameNext = (next && labelOf(next)) === (requested && labelOf(requested));
    return isSameNext && recordedKeysOf(other).slice(0, at).join() === past;
  });
  // If no run keeps the recorded command, the new code may simply lack it, and the other run may be newer than that edit.
  const isRemoved = !all.some((other) => keysOfCommands(other.projection.execution.commands).includes(key));
  const isOlder = (other: CompletedReplay): boolean => other.run.record.createdMs <= run.record.createdMs;
  const overlaps = all.some((other) => isOlder(other) && !recordedKeysOf(other.run).includes(key));
  return isKnownBranch && (!isRemoved || overlaps) ? text : undefined;
}

/** Whether the change shows only in older runs, which completed before the running release was deployed. */
function isFromEarlierDeploy(changed: ReadonlySet<CompletedReplay>, replays: readonly CompletedReplay[]): boolean {
  const paths = new Set([...changed].map(({ run }) => pathOf(run.journal)));
  const alike = replays
    .filter(({ run }) => paths.has(pathOf(run.journal)))
    .sort((a, b) => (b.run.record.endedMs ?? 0) - (a.run.record.endedMs ?? 0));
  const agreeing = alike.findIndex((replay) => changed.has(replay));
  return (1 - changed.size / (alike.length - agreeing + 1)) ** agreeing < COINCIDENCE;
}
