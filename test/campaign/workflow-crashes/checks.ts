// The invariants of a finished run. They use only outside evidence: the ledger, the messages and the writes that the
// store accepted.
import { isDeepStrictEqual } from 'node:util';
import { hasEnded, type JournalEntry } from '../../../src/core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../src/ports/workflow/workflow-store.js';
import { completedOf, endedCommands, inOrder, undoingsOf } from '../../support/workflow/journal-ends.js';
import type { Seen } from './office.js';
import { happeningsOf, type CrashProgram } from './program.js';
import type { Story } from './story.js';
import { STORIES } from './stories.js';
import { unreadSignals } from '../../../src/workflow/rerun/run-origin.js';

/** What did not hold, a sentence each. */
export function violationsOf(program: CrashProgram, seen: Seen): readonly string[] {
  const story = STORIES[program.setting.story];
  const started = new Set(happeningsOf(program).flatMap((step) => (step.do === 'start' ? step.id : [])));
  const missing = [...started].filter((id) => !seen.workflows.some(({ record }) => record.id === id));
  return [
    ...seen.violations,
    ...missing.map((id) => `workflow ${id} was started and is not there`),
    ...(seen.deadLetters > countUnreadSignals(seen) ? ['an event has become a dead letter'] : []),
    ...(seen.backlog > 0 ? [`${seen.backlog} events are not acknowledged`] : []),
    ...seen.workflows.flatMap((workflow) => endProblems(program, story, workflow)),
    ...seen.workflows.flatMap((workflow) => undoneProblems(story, workflow, seen)),
    ...effectProblems(seen),
    ...messageProblems(story, seen),
  ];
}

/** The signals that completed runs have left. Each may be a dead letter. */
function countUnreadSignals({ workflows }: Seen): number {
  return workflows.filter(({ record }) => record.status === 'completed').flatMap(unreadSignals).length;
}

/** Every workflow ends, as it may, with the right result. */
function endProblems(program: CrashProgram, story: Story, { record, journal }: WorkflowSnapshot): readonly string[] {
  const { name, id, status, error, result } = record;
  if (!hasEnded(status)) {
    return [`${name} ${id} has not ended: it is ${status}, ${error?.message ?? ''} ${lastOf(journal)}`];
  }
  const right = story.ends(program, name, id);
  if (!right.statuses.includes(status)) {
    return [`${name} ${id} is ${status} (${error?.message ?? ''}), right would be ${right.statuses.join(' or ')}`];
  }
  if (status !== 'completed' || isDeepStrictEqual(inOrder(result), inOrder(right.result))) return [];
  return [`the result of ${name} ${id} is ${JSON.stringify(result)}, right would be ${JSON.stringify(right.result)}`];
}

/** In a failed or cancelled workflow each result that can be undone was, in the reverse order; in another one nothing was. */
function undoneProblems(story: Story, { record, journal }: WorkflowSnapshot, { effects }: Seen): readonly string[] {
  const { name, id, status } = record;
  const undoings = status === 'completed' ? [] : undoingsOf(journal, story.undoing, id);
  const expected = undoings.map((command) => command.name);
  const recorded = completedOf(journal, 'compensate').map((command) => command.name);
  const verbs = new Set(Object.values(story.undoing));
  const own = effects.filter(({ key }) => key?.startsWith(`${name}/${id}/`)).map(({ what }) => what);
  const seen = [...new Set(own.filter((what) => verbs.has(what.split(' ')[0] ?? '')))];
  const right = undoings.map(({ line }) => line);
  const problems: string[] = [];
  if (!isDeepStrictEqual(recorded, expected)) {
    problems.push(
      `${name} ${id}, ${status}, has recorded as undone ${recorded.join(', ')}; right: ${expected.join(', ')}`,
    );
  }
  if (!isDeepStrictEqual(seen, right)) {
    problems.push(`${name} ${id}, ${status}, has undone ${seen.join(', ')}; right: ${right.join(', ')}`);
  }
  return problems;
}

/** What was done belongs to a step whose result is recorded, or its last failure. */
function effectProblems({ workflows, effects }: Seen): readonly string[] {
  const recorded = new Set(
    workflows.flatMap(({ record: { name, id, run, seed }, journal }) =>
      [...endedCommands(journal)].map((at) => `${name}/${id}/${run}/${at}@${seed}`),
    ),
  );
  return effects.flatMap(({ key, what }) => {
    if (key === undefined) return [`"${what}" was done outside of any step`];
    return recorded.has(key) ? [] : [`"${what}" was done, and the end of ${key} is not recorded`];
  });
}

/** A completed one has sent its message, under the one id, the others none. */
function messageProblems({ topic, workflow }: Story, { workflows, messageIds }: Seen): readonly string[] {
  if (topic === undefined) return [];
  const expected = workflows.flatMap(({ record: { name, id, run, seed, status }, journal }) => {
    if (name !== workflow || status !== 'completed') return [];
    return completedOf(journal, 'publish').map(({ at }) => `workflow/${name}/${id}/${run}/${at}@${seed}`);
  });
  if (isDeepStrictEqual(messageIds.toSorted(), expected.toSorted())) return [];
  return [`the messages of ${topic} are ${messageIds.join(', ')}; right: ${expected.join(', ')}`];
}

function lastOf(journal: readonly JournalEntry[]): string {
  return `(last entry: ${JSON.stringify(journal.at(-1) ?? null)})`;
}
