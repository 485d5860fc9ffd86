// Finds the standing work of a run and of its descendants.
import { ignoreOutOfReach } from '../../core/formats/damaged-data.js';
import { hasEnded } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord, WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import { describeKey } from '../define/workflow-errors.js';
import { workflowKeyString } from '../events/workflow-ids.js';
import { isChildOf } from '../storage/events/left-children.js';
import { cutAtStart, findCut, type Cut } from './cut.js';
import type { RerunRequest } from './rerun-request.js';
import { IN_DOUBT, findOwnWork, type OpenChild, type OwnWork, type StandingWork } from './standing-work.js';

/** A summary, because the histories of a large family may not fit in memory. */
export interface ChildWork extends OwnWork, Pick<WorkflowRecord, 'parent' | 'status'> {
  readonly hasContinuedAsNew: boolean;
}

export interface FamilyReader {
  /** The workflow types that are known to be in this store. */
  readonly names: readonly string[];
  /** Whether to read the children that a forced `from` repeats, which only a dry run or a refusal lists. @default false */
  readonly readsRepeats?: boolean | undefined;
  /** @returns the result of `summarizeChild` */
  readonly readChild: (child: OpenChild) => Promise<ChildWork | undefined>;
}

export interface FamilyWork extends StandingWork {
  /** Set on the work of a child that the new run continues. A retry of that child can keep the work. */
  readonly isInResumedChild?: boolean | undefined;
}

interface Descendant extends OpenChild {
  readonly parent: WorkflowKey;
  readonly isInResumedChild: boolean;
}

export function summarizeChild(run: WorkflowSnapshot | undefined, { resumes }: OpenChild): ChildWork | undefined {
  if (run === undefined) return undefined;
  const { parent, status, retries = 0 } = run.record;
  const facts = { parent, status, hasContinuedAsNew: run.record.run - retries > 1 };
  if (resumes && (status === 'completed' || !hasEnded(status))) return { ...facts, standing: [], children: [] };
  return { ...facts, ...findOwnWork(run, resumes ? findCut(run) : cutAtStart(run), { kind: 'retry' }) };
}

export async function findFamilyWork(
  reader: FamilyReader,
  run: WorkflowSnapshot,
  request: RerunRequest,
  cut: Cut = findCut(run, request),
): Promise<readonly FamilyWork[]> {
  const own = findOwnWork(run, cut, request);
  const standing: FamilyWork[] = [...own.standing];
  const family = new Map<string, Descendant>();
  // Any child may have an unfinished compensation.
  const readsAll = reader.readsRepeats === true || request.force !== true;
  const firstUnread = readsAll ? undefined : cut.point.firstRerunCommand;
  for (const child of own.children.filter(({ at }) => at < (firstUnread ?? Infinity))) {
    family.set(workflowKeyString(child.key), { ...child, parent: run.record, isInResumedChild: child.resumes });
  }
  for (const child of family.values()) {
    const { key, at, isInResumedChild } = child;
    const { states, work } = await inspectChild(reader, child);
    for (const each of describeChildWork(child, states, work?.standing ?? [])) standing.push(each);
    for (const each of work?.children ?? []) {
      const isSettledByHand = each.isSettledByHand || child.isSettledByHand;
      family.set(workflowKeyString(each.key), { ...each, at, parent: key, isSettledByHand, isInResumedChild });
    }
  }
  return standing.toSorted((a, b) => (a.at === b.at ? 0 : a.at - b.at));
}

function describeChildWork(
  { key, at, isInResumedChild, isSettledByHand }: Descendant,
  states: readonly string[],
  standing: readonly StandingWork[],
): readonly FamilyWork[] {
  const name = `child ${describeKey(key)}`;
  const open = standing.filter(({ state }) => state !== IN_DOUBT || !isSettledByHand);
  return [
    ...states.map((state) => ({ subject: name, state, at })),
    ...open.map((work) => ({ ...work, subject: `${work.subject} of ${name}`, at, isInResumedChild })),
  ];
}

/** @returns in `states` what stands about the child as a whole */
async function inspectChild(
  { names, readChild }: FamilyReader,
  child: Descendant,
): Promise<{ readonly states: readonly string[]; readonly work?: ChildWork }> {
  const { key, parent, resumes, mayHaveStarted } = child;
  let isReadable = names.includes(key.name);
  const work = await readChild(child).catch((error: unknown): undefined => {
    isReadable = false;
    ignoreOutOfReach(error);
  });
  if (work !== undefined && isChildOf(work, parent)) return { states: resumes ? [] : statesOf(work), work };
  if (!mayHaveStarted) return { states: [] };
  if (isReadable) return { states: ['may have finished steps, but its history is gone'] };
  // The worker that continues a child of another service checks it.
  return { states: resumes ? [] : ['may have finished steps, but its history cannot be read'] };
}

function statesOf({ status, hasContinuedAsNew }: ChildWork): readonly string[] {
  return [...(hasEnded(status) ? [] : [`is ${status}`]), ...(hasContinuedAsNew ? ['has finished earlier runs'] : [])];
}
