// Reads from a journal which steps, compensations and questions wait for an operator.
import {
  mayOmitWaits,
  isCommandEntry,
  type CommandEntry,
  type JournalError,
  type LateResult,
  type UnknownEffect,
} from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import { hasReceivedCancellation } from '../events/received-cancellation.js';
import { recordedKeyOf } from './recorded-keys.js';
import { commandsWithUnansweredRequest } from './unanswered-requests.js';

export type StuckKind =
  /** A step has no result, and holds the run. */
  | 'held-step'
  /** The saga waits at a step that may have had its effect, and that nothing undoes. */
  | 'unknown-effect'
  /** The saga waits at a child whose work nothing undoes. */
  | 'completed-child'
  | 'failed-compensation';

/** `done` says that a person has undone the step, and `failed` that the step had no effect. */
export type Mark = 'done' | 'failed';

export interface StuckStep {
  readonly kind: StuckKind;
  /** The number of the command that waits. */
  readonly at: number;
  /** The name of the step or child that this is about. */
  readonly stepName: string;
  readonly stepNumber: number;
  readonly error: JournalError;
  /** The key that the provider has received. Undefined for a completed child. */
  readonly idempotencyKey: string | undefined;
  /** Set if this is about a child. */
  readonly child: WorkflowKey | undefined;
  /** Set for an unknown effect. It names the step inside a child. */
  readonly effect: UnknownEffect | undefined;
  /** What an attempt of a held step returned too late. Its compensation receives that if the step is marked as failed. */
  readonly late: LateResult | undefined;
  /** A handler may still run the request of a remote step or compensation. */
  readonly hasUnansweredRequest: boolean;
  /** Set if `retry` can go forward from a rollback's question. After a cancellation, that needs `force`. */
  readonly forwardRetry: 'plain' | 'forced' | undefined;
}

type Run = Pick<WorkflowSnapshot, 'record' | 'journal'>;

const MARKS_BY_KIND: Readonly<Record<StuckKind, readonly Mark[]>> = {
  'held-step': ['failed'],
  'unknown-effect': ['failed', 'done'],
  'completed-child': ['done'],
  'failed-compensation': ['done'],
};

export function acceptsMark(kind: StuckKind, mark: Mark): boolean {
  return MARKS_BY_KIND[kind].includes(mark);
}

/** Whether new attempts with the same key are an answer. The other kinds are the questions of a rollback. */
export function canTryAgain({ kind }: Pick<StuckStep, 'kind'>): boolean {
  return kind === 'held-step' || kind === 'failed-compensation';
}

/** A run whose other branches are at work has the status `running`, although one of its steps is held. */
export function hasStuckCommand(run: Run): boolean {
  return stuckErrorsOf(run).size > 0;
}

/** Unlike `stuckStepsOf`, this also accepts a journal whose values are still encoded. */
export function stuckCommandNumbersOf(run: Run): ReadonlySet<number> {
  return new Set(stuckErrorsOf(run).keys());
}

/** Returns nothing unless the run is stuck. */
export function stuckStepsOf(run: Run): readonly StuckStep[] {
  const { record, journal } = run;
  if (record.status !== 'stuck') return [];
  const errors = stuckErrorsOf(run);
  const commands = journal.filter(isCommandEntry);
  const unanswered = new Set(commandsWithUnansweredRequest(journal));
  const lateResults = new Map(journal.flatMap((entry) => ('late' in entry ? [[entry.at, entry.late] as const] : [])));
  const isCancelled = hasReceivedCancellation(journal);
  return commands.flatMap((command) => {
    const error = errors.get(command.at);
    if (error === undefined) return [];
    return toStuckStep(
      command,
      { commands, isCancelled },
      {
        error,
        idempotencyKey: recordedKeyOf(run, command),
        late: lateResults.get(command.at),
        hasUnansweredRequest: unanswered.has(command),
      },
    );
  });
}

/** @param facts those of `command` itself */
export function toStuckStep(
  command: CommandEntry,
  { commands, isCancelled }: { readonly commands: readonly CommandEntry[]; readonly isCancelled: boolean },
  facts: Pick<StuckStep, 'error' | 'idempotencyKey' | 'late' | 'hasUnansweredRequest'>,
): StuckStep {
  const { at, name: stepName, question } = command;
  const kind = question?.kind ?? (command.command === 'step' ? 'held-step' : 'failed-compensation');
  const stepNumber = stepNumberOf(command);
  const childId = commands[stepNumber]?.child;
  const hasUndone = (): boolean =>
    commands.some((each) => each.command === 'compensate' && each.question === undefined && each.at > stepNumber);
  const retryKind = isCancelled ? 'forced' : 'plain';
  return {
    ...facts,
    kind,
    at,
    stepName,
    stepNumber,
    idempotencyKey: question === undefined ? facts.idempotencyKey : question.effect?.idempotencyKey,
    child: childId === undefined ? undefined : { name: stepName, id: childId },
    effect: question?.effect,
    forwardRetry: kind === 'unknown-effect' && !hasUndone() ? retryKind : undefined,
  };
}

/** Returns the error of each command that waits for an operator, by command number. */
function stuckErrorsOf({ record, journal }: Run): ReadonlyMap<number, JournalError> {
  const errors = new Map<number, JournalError>();
  for (const entry of journal) {
    if (entry.kind === 'resumed') errors.clear();
    else if (entry.kind === 'stuck') errors.set(entry.at, entry.error);
    else if (entry.kind !== 'command' && 'at' in entry) errors.delete(entry.at);
  }
  for (const at of closedStepsOf({ record, journal })) errors.delete(at);
  return errors;
}

/**
 * A stop drops a held step without an entry of its own. The record then no longer waits for a step of that name. If another
 * step has the same name, or the record does not list all waits, only a question about the dropped step shows that it is closed.
 */
function closedStepsOf({ record, journal }: Run): readonly number[] {
  const listsAllWaits = record.waits.length > 0 && !mayOmitWaits(record.waits);
  const awaitedNames = new Set(record.waits.filter(({ command }) => command === 'step').map(({ name }) => name));
  return journal.filter(isCommandEntry).flatMap(({ at, command, name, question }) => {
    if (question !== undefined) return question.about;
    return listsAllWaits && command === 'step' && !awaitedNames.has(name) ? at : [];
  });
}

/** A compensation or question goes by the number of its step, unless an old journal lacks that. */
export function stepNumberOf({ at, undoes, question }: CommandEntry): number {
  return undoes ?? question?.about ?? at;
}
