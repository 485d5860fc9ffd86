// Builds the error that refuses a retry or fork. It suggests only the options that would be accepted.
import { isCommandEntry, type CommandEntry } from '../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import { findCut } from './cut.js';
import { findFailurePoint, selectorOf } from './failure-point.js';
import { findFamilyWork, type FamilyReader, type FamilyWork } from './family-work.js';
import type { RerunChoice, RerunRequest } from './rerun-request.js';
import { listStandingWork } from './standing-work.js';

export interface DroppedWork {
  /** The standing work that the operator has asked to repeat with `from`. */
  readonly repeats: readonly FamilyWork[];
  /** All other standing work. The request is refused if there is any. */
  readonly standing: readonly FamilyWork[];
}

/** @throws WorkflowError WORKFLOW_NOT_FOUND if the journal does not have `from` */
export async function findDroppedWork(
  reader: FamilyReader,
  run: WorkflowSnapshot,
  request: RerunRequest,
): Promise<DroppedWork> {
  const cut = findCut(run, request);
  const work = await findFamilyWork(reader, run, request, cut);
  const isRepeated = ({ at, needsForce }: FamilyWork): boolean =>
    at >= (cut.point.firstRerunCommand ?? NaN) && (needsForce !== true || request.force === true);
  return { repeats: work.filter(isRepeated), standing: work.filter((each) => !isRepeated(each)) };
}

/** @param forks the standing forks, which `keepFinished` cannot keep */
export async function describeRefusal(
  reader: FamilyReader,
  run: WorkflowSnapshot,
  { kind, from }: RerunRequest,
  { standing, forks }: Readonly<Record<'standing' | 'forks', readonly FamilyWork[]>>,
): Promise<string> {
  const standingWith = async (choice: RerunChoice): Promise<readonly FamilyWork[]> =>
    (await findDroppedWork(reader, run, { kind, ...choice, force: true })).standing;
  const all = [...standing, ...forks];
  const sentences = [`has work that may still stand: ${listStandingWork(all)}`];
  if (from === undefined && forks.length === 0 && (await standingWith({ keepFinished: true })).length === 0) {
    sentences.push('If that work is still valid and has undone nothing, set "keepFinished" (--keep-finished)');
  }
  if (run.record.status === 'stuck') {
    // `from` would give the step in doubt a new key.
    sentences.push('To give up the run, mark its step as failed or done');
    return sentences.join('. ');
  }
  if (standing.some(({ isInResumedChild }) => isInResumedChild)) {
    sentences.push('To keep the work of a child, retry that child first');
  }
  const start = await findCoveringStart(run, all, standingWith);
  if (start === undefined) return sentences.join('. ');
  sentences.push(
    `To do that work a second time, with new idempotency keys, set "from" to ${JSON.stringify(selectorOf(run, start))} (--from), or to an earlier step that the work has undone`,
  );
  if (all.some(({ needsForce }) => needsForce)) {
    sentences.push('First finish each unfinished compensation by hand, and confirm that with "force" (--force)');
  }
  const { repeats } = await findDroppedWork({ ...reader, readsRepeats: true }, run, {
    kind,
    from: start.at,
    force: true,
  });
  const others = withoutListed(repeats, all);
  if (others.length > 0) sentences.push(`That "from" also repeats other work: ${listStandingWork(others)}`);
  return sentences.join('. ');
}

function withoutListed(work: readonly FamilyWork[], listed: readonly FamilyWork[]): readonly FamilyWork[] {
  const keyOf = ({ at, subject }: FamilyWork): string => `${at} ${subject}`;
  const listedKeys = new Set(listed.map(keyOf));
  return work.filter((each) => !listedKeys.has(keyOf(each)));
}

/** The latest command from which the failed operation and all standing work run again. */
async function findCoveringStart(
  run: WorkflowSnapshot,
  standing: readonly FamilyWork[],
  standingWith: (choice: RerunChoice) => Promise<readonly FamilyWork[]>,
): Promise<CommandEntry | undefined> {
  const starts = run.journal.filter(isCommandEntry).filter(({ command }) => command !== 'compensate');
  let limit = findFailurePoint(run, undefined).causes.reduce((least, at) => Math.min(least, at), Infinity);
  for (let left = standing; ;) {
    const latest = left.reduce((least, { at }) => Math.min(least, at), limit);
    const start = starts.findLast(({ at }) => at <= latest);
    if (start === undefined) return undefined;
    left = await standingWith({ from: start.at });
    if (left.length === 0) return start;
    limit = start.at - 1;
  }
}
