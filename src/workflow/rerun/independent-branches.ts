// Tells independent branches from a pool, whose branches take items from one queue. Both can have the same journal, so
// copies of the code receive only some of the run's turns. The copies perform no commands.
//
// If one branch of a pool is held back, its items stay in the queue, and another branch requests more work than it did
// in the run. An independent branch ends where it ended before.
//
// A worker makes this test when a run fails, and the last journal entry records the answer for `planRetry`.
import type { KeptTurn } from '../../core/records/workflow-journal.js';
import type { WorkflowSnapshot } from '../../ports/workflow-store.js';
import type { RunnableWorkflow } from '../define/runnable-workflow.js';
import type { Command } from '../replay/command.js';
import { Execution, type ExecutionDependencies } from '../replay/execution.js';
import { annotate } from '../replay/new-entries.js';
import type { BranchVerdict } from './recorded-verdict.js';
import { findDroppedLoops } from './retry-plan.js';
import { buildTrialJournal } from './run-origin.js';
import { readRunTurns } from './run-turns.js';

type Run = Pick<WorkflowSnapshot, 'record' | 'journal'>;
/** A turn, and all turns that followed from its commands. */
type Branch = readonly KeptTurn[];
type StartCopy = (turns: readonly KeptTurn[]) => Promise<Execution>;

/** Each loop costs two replays. A run that needs more turns than this counts as a pool. */
const MAX_TRIAL_TURNS = 50_000;

/** A quick test that needs no journal: one branch must request a name twice, and another branch once. */
export function mayHavePool(commands: readonly Command[]): boolean {
  const names = commands.filter(({ kind }) => kind !== 'compensate').map(({ name }) => name);
  return names.length - new Set(names).size >= 2;
}

/** Returns undefined if the code adds nothing to what the journal shows. */
export async function judgeBranches(
  workflow: RunnableWorkflow,
  run: Run,
  deps: ExecutionDependencies,
): Promise<BranchVerdict | undefined> {
  const turns = readRunTurns(run).received.map(({ turn }) => turn);
  const startCopy: StartCopy = async (given) => {
    const copy = new Execution(workflow, run.record, {
      yieldToEventLoop: () => deps.yieldToEventLoop(),
      promiseScope: deps.promiseScope,
    });
    await copy.replay(buildTrialJournal(run, given));
    return copy;
  };
  const { kept } = findDroppedLoops(run, []);
  const wentOn = [...kept.values()].some(({ isAfterFailure, commands }) => isAfterFailure && commands.length > 0);
  if (!wentOn) return undefined;
  const certain = turns.filter(({ key }) => kept.has(key) && kept.get(key)?.isTentative !== true);
  const stalledTurns = await findStalledTurns(certain, startCopy);
  const loops = findDroppedLoops(run, stalledTurns);
  if (await areLoopsIndependent(turns, loops, startCopy)) return { areIndependent: true };
  return stalledTurns.length > 0 ? { stalledTurns } : undefined;
}

async function findStalledTurns(kept: readonly KeptTurn[], startCopy: StartCopy): Promise<readonly number[]> {
  const copy = await startCopy(kept.map((turn) => ({ ...turn, isAfterFailure: true })));
  const { receivedPlaces, issuedPlaces } = await deliverTurns(copy);
  return kept
    .filter(
      ({ place, commands }) => receivedPlaces.has(place) && commands.some((each) => !issuedPlaces.has(each.place)),
    )
    .map(({ key }) => key);
}

async function areLoopsIndependent(
  turns: readonly KeptTurn[],
  { namesByKey, kept }: ReturnType<typeof findDroppedLoops>,
  startCopy: StartCopy,
): Promise<boolean> {
  const checked = new Set<KeptTurn>();
  let turnsLeft = MAX_TRIAL_TURNS;
  for (const [index, turn] of turns.entries()) {
    if (!namesByKey.has(turn.key) || checked.has(turn)) continue;
    turnsLeft -= 2 * turns.length;
    if (turnsLeft < 0) return false;
    const [loop = [], ...others] = splitIntoBranches(turns.slice(index));
    const names = new Set(loop.flatMap(({ key }) => namesByKey.get(key) ?? []));
    const rivals = others.filter((branch) =>
      branch.some(({ key, commands }) => kept.has(key) && commands.some(({ name }) => names.has(name))),
    );
    if (rivals.length > 0 && !(await isIndependent(turns, index, loop, rivals, startCopy))) return false;
    for (const each of loop) checked.add(each);
  }
  return true;
}

function splitIntoBranches(turns: readonly KeptTurn[]): readonly Branch[] {
  const branches = new Set<KeptTurn[]>();
  const branchByPlace = new Map<number | undefined, KeptTurn[]>();
  for (const turn of turns) {
    const branch = branchByPlace.get(turn.place) ?? [];
    branch.push(turn);
    branches.add(branch);
    for (const { place } of turn.commands) branchByPlace.set(place, branch);
  }
  return [...branches];
}

/** Neither side may request more without the other, and one side must have had the chance to. */
async function isIndependent(
  turns: readonly KeptTurn[],
  loopStart: number,
  loop: Branch,
  rivals: readonly Branch[],
  startCopy: StartCopy,
): Promise<boolean> {
  const past = turns.slice(0, loopStart);
  const inLoop = new Set(loop);
  const rest = turns.slice(loopStart).filter((turn) => !inLoop.has(turn));
  const hasEndedAlone = await runTrial(past, loop, startCopy);
  if (hasEndedAlone === undefined) return false;
  const hasEndedWithoutLoop = await runTrial(past, rest, startCopy);
  return hasEndedWithoutLoop !== undefined && (hasEndedAlone(loop) || rivals.every(hasEndedWithoutLoop));
}

/** @returns a test of whether a branch ran out of work, or undefined if the code requested more than in the run */
async function runTrial(
  past: readonly KeptTurn[],
  later: readonly KeptTurn[],
  startCopy: StartCopy,
): Promise<((branch: Branch) => boolean) | undefined> {
  const copy = await startCopy([...past, ...later.filter(({ isStopped }) => isStopped !== true).map(toTrialTurn)]);
  const { receivedPlaces, issuedPlaces } = await deliverTurns(copy);
  if (copy.problem !== undefined || issuedPlaces.has(undefined)) return undefined;
  return (branch) => {
    const received = branch.filter(({ place }) => place === undefined || receivedPlaces.has(place));
    const isWaiting = received.some(({ commands }) =>
      commands.some(({ place }) => issuedPlaces.has(place) && !receivedPlaces.has(place)),
    );
    // A branch that ends with a failure may have left items in the queue.
    return received.length > 1 && !isWaiting && received.at(-1)?.result?.kind !== 'failed';
  };
}

/** A command that the run did not have has no place. */
async function deliverTurns(
  copy: Execution,
): Promise<Record<'receivedPlaces' | 'issuedPlaces', ReadonlySet<number | undefined>>> {
  const receivedPlaces = new Set<number | undefined>();
  while (copy.acceptsUpdates && !copy.isOver) {
    const entry = copy.resultsFromEarlierRun?.nextEntry(0);
    if (entry === undefined) break;
    if ('at' in entry) receivedPlaces.add(copy.commands[entry.at]?.place);
    await copy.apply(annotate(copy, entry));
  }
  const issuedPlaces = new Set(copy.commands.filter(({ kind }) => kind !== 'compensate').map(({ place }) => place));
  return { receivedPlaces, issuedPlaces };
}

/** Time stands still, so that a pool cannot end at a deadline while it has items left. */
function toTrialTurn(turn: KeptTurn): KeptTurn {
  const { result, message } = turn;
  return {
    ...turn,
    isAfterFailure: true,
    result: result && { ...result, keptMs: 0 },
    message: message && { ...message, keptMs: 0 },
  };
}
