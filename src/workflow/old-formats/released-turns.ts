// Reads the turns of journal formats 1 to 3, so that a retry or fork of such a run follows the current rule.
import {
  isCommandEntry,
  noteOf,
  readRunOrigin,
  type CommandEntry,
  type EarlierCommand,
  type JournalEntry,
  type KeptTurn,
  type ReleasedRetryPlan,
  type RunOrigin,
} from '../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import type { RecordedTurn } from '../execution/turns.js';

/** Readers of the history expect these fields in every origin. */
export const EMPTY_RELEASED_PLAN: ReleasedRetryPlan = {
  results: [],
  issues: [],
  published: [],
  children: [],
  patches: [],
};

/** Turns patch commands into patches, and adds the command counts that random values depend on. */
export function adaptReleasedTurns(
  turns: readonly RecordedTurn[],
): readonly (RecordedTurn & Pick<KeptTurn, 'counted'>)[] {
  const all = turns.flatMap(({ commands }) => commands);
  const isPublished = (event: JournalEntry | undefined): boolean =>
    event?.kind === 'completed' && all[event.at]?.command === 'publish';
  let count = 0;
  return turns.map((turn, number) => {
    // The results of parallel publishes are stored before their turns, so their commands all follow the last one.
    let last = number;
    while (isPublished(turn.event) && turns[last]?.commands.length === 0 && isPublished(turns[last + 1]?.event)) last++;
    const { commands = [] } = turns[last] ?? {};
    const counted = isPublished(turn.event) ? {} : { commands: count };
    count += turn.commands.length;
    return {
      ...turn,
      commands: commands.filter(({ command }) => command !== 'patched'),
      patches: commands.filter(({ command }) => command === 'patched').map(({ name }) => name),
      ...(all.length > 0 && { counted }),
    };
  });
}

/** The seeds of a run's counted values. */
export function countedSeedsOf({ seed }: WorkflowRecord, origin: RunOrigin | undefined): RunOrigin['seeds'] {
  return [...(origin?.seeds ?? []), { upTo: Number.MAX_SAFE_INTEGER, seed }];
}

/** Converts the origin of a released retry or fork, without the signals and updates that the run has received. */
export function undeliveredTurnsOfReleasedOrigin(journal: readonly JournalEntry[]): readonly KeptTurn[] {
  const origin = readRunOrigin(journal);
  if (origin === undefined) return [];
  const { results, published, children, running = [], patches } = origin;
  const known = new Map<number, EarlierCommand>();
  for (const each of [...results, ...published, ...running]) {
    if ('place' in each) known.set(each.place, { place: each.place, command: each.command, name: each.name });
  }
  for (const { id, ...command } of children) known.set(command.place, { ...command, child: id });
  const publishes = new Set(published.map(({ place }) => place));
  const keptMs = origin.startedMs ?? 0;
  const withPublishes = (event: Omit<KeptTurn, 'commands'>, issues: readonly number[]): KeptTurn[] => {
    const commands = issues.flatMap((place) => known.get(place) ?? []);
    const result = { kind: 'completed', at: 0, atMs: keptMs, keptMs } as const;
    const shared = { commands, patches, counted: {} };
    const sent = commands.filter(({ place }) => publishes.has(place));
    return [{ ...event, ...shared }, ...sent.map((each) => ({ ...each, key: each.place, result, ...shared }))];
  };
  let receivedMessages = journal.map(noteOf).filter((note) => note !== undefined && 'keptMs' in note).length;
  return [
    ...withPublishes({ key: -1 }, origin.issues),
    ...results.flatMap(({ issues, ...kept }, index) => {
      if ('place' in kept) {
        const { entry: result, ...command } = kept;
        return withPublishes({ ...command, key: command.place, result }, issues);
      }
      const wasReceived = receivedMessages > 0;
      receivedMessages -= 1;
      return wasReceived ? [] : withPublishes({ key: -2 - index, message: kept }, issues);
    }),
  ];
}

/** Format 1 does not record which step a compensation undoes. They run in reverse order of completion. */
export function inferUndoneSteps(journal: readonly JournalEntry[]): readonly number[] {
  const commands = journal.filter(isCommandEntry);
  const completed = journal.flatMap((entry) => (entry.kind === 'completed' ? (commands[entry.at] ?? []) : []));
  const found = new Set<number>();
  const unlabelled = commands.filter(
    ({ command, undoes, question }) => command === 'compensate' && undoes === undefined && question === undefined,
  );
  for (const { name } of unlabelled) {
    const isUndone = (step: CommandEntry): boolean =>
      step.command === 'step' && step.name === name && !found.has(step.at);
    found.add(completed.findLast(isUndone)?.at ?? -1);
  }
  return [...found];
}
