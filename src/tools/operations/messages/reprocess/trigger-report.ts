// Explains the effect of a replay to a trigger, and chooses the replays that finish the repair.
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import { toDate } from '../../../../core/base/temporal.js';
import { updateNameOf } from '../../../../workflow/storage/events/update-events.js';
import type { Inspection } from '../inspection.js';
import type { ReplayOptions } from '../types.js';
import type { TriggerReplay } from './trigger-replay.js';
import type { Trigger } from './triggers.js';

/** @returns the replays to run next, in order */
export function reportTriggerReplay(
  replay: TriggerReplay,
  triggers: readonly Trigger[],
  options: ReplayOptions,
  inspection: Inspection,
): ReplayOptions[] {
  const { trigger, omitted, hasOwnRuns } = replay;
  const senders = triggers.filter(
    ({ workflow, signalNames, canCancel }) => workflow === trigger.workflow && (signalNames.length > 0 || canCancel),
  );
  const notes = [
    ...describeStarts(replay, options),
    ...describeSignals(replay, senders),
    ...describeCancellations(replay, senders, options),
  ];
  for (const note of notes) inspection.note(note);
  if (!trigger.canStart && !hasOwnRuns && omitted['signal-of-other-run'] > 0) {
    inspection.noteShortfall(
      'With "newest" (--newest), signals and cancellations reach only the runs that the same replay id began, and there are none. Pass the id of the replay that replaced the runs.',
    );
  }
  const correction = correctionOf(replay, options);
  if (options.dryRun === true) return [correction ?? options];
  // An earlier part of this replay has deleted the histories that named its signals.
  const isContinued = trigger.canStart && (options.from !== undefined || (options.newest === true && hasOwnRuns));
  const since = new Date(Math.min(toDate(options.since).getTime(), replay.oldestReplacedMs));
  const resends = senders
    // Without `newest`, this replay has sent the signals of its own topic.
    .filter((sender) => sender !== trigger || options.newest === true)
    .filter((sender) => (isContinued && sender !== trigger) || isNeededByNewRuns(sender, replay))
    .map(({ plan }) => ({ handler: plan.name, since, again: true, newest: true, replayId: options.replayId }));
  return [...(correction ? [correction] : []), ...(options.again === true ? resends : [])];
}

/** A history does not say whether a topic has cancelled the run, so each new run may need a cancellation. */
function isNeededByNewRuns({ signalNames, canCancel }: Trigger, replay: TriggerReplay): boolean {
  return (canCancel && beginsRuns(replay)) || signalNames.some((name) => replay.tally.signalCountByName.has(name));
}

function beginsRuns({ tally: { starts } }: TriggerReplay): boolean {
  return starts.started + starts.replaced > 0;
}

/** The replay that reaches the runs which this one leaves with an outdated input. */
function correctionOf({ tally, hasOutdatedRuns }: TriggerReplay, options: ReplayOptions): ReplayOptions | undefined {
  const { unfinished, ignored } = tally.starts;
  const isExact = options.again === true && options.newest === true;
  const mayMissRuns = unfinished > 0 || (!isExact && (ignored > 0 || options.dryRun === true));
  if (!hasOutdatedRuns || !mayMissRuns) return undefined;
  // A replay never replaces its own runs, which may have received an older start.
  const replayId = isExact || options.dryRun === true ? options.replayId : undefined;
  // Nor does it replace a run that began after its range.
  const until = replayId === undefined ? undefined : options.until;
  return { ...options, until, again: true, newest: true, replace: unfinished > 0, replayId, from: undefined };
}

function describeStarts(replay: TriggerReplay, { dryRun, again, newest, replace }: ReplayOptions): string[] {
  const { trigger, tally, omitted, cancelledCount, hasOutdatedRuns } = replay;
  const { started, replaced, unfinished, ignored } = tally.starts;
  const runs = (count: number, noun = 'run'): string => `${pluralizeCount(count, noun)} of ${trigger.workflow}`;
  const cancels = dryRun === true ? 'Would cancel' : 'Cancelled';
  const replaces = dryRun === true ? 'Would replace' : 'Replaced';
  const keeps = dryRun === true ? 'Would keep' : 'Kept';
  const remedy = remedyForUnfinishedRuns(replace);
  return [
    cancelledCount > 0 && `${cancels} ${runs(cancelledCount, 'unfinished run')}, with compensations.`,
    replaced > 0 &&
      `${replaces} ${runs(replaced)}. A replacement deletes the history and runs every step again. It does not undo a completed run.`,
    ...[...replay.replacedCountByRisk].map(([risk, count]) => `This includes ${runs(count)} ${risk}.`),
    dryRun === true &&
      again === true &&
      started > 0 &&
      `Would start ${runs(started)} whose id is free. A workflow that was deleted, or whose retention has ended, runs again.`,
    omitted['same-input'] > 0 && `${keeps} ${runs(omitted['same-input'])} whose input is already the newest.`,
    unfinished > 0 && `${keeps} ${runs(unfinished, 'unfinished run')}. ${remedy}`,
    again === true &&
      newest !== true &&
      hasOutdatedRuns &&
      ignored > 0 &&
      'If a workflow id has several starts, the oldest input counts. Use "newest" (--newest) to keep only the newest.',
  ].filter((note) => note !== false);
}

function remedyForUnfinishedRuns(replace: ReplayOptions['replace']): string {
  return replace === true
    ? 'A cancelled run must end before it is replaced, so check for paused, blocked and stuck runs.'
    : 'With "newest" and "replace" (--newest --replace), a replay cancels and replaces those that have another input.';
}

function describeSignals({ tally, trigger }: TriggerReplay, senders: readonly Trigger[]): string[] {
  return [...tally.signalCountByName].map(([name, count]) => {
    const update = updateNameOf({ kind: 'signal', name });
    if (update !== undefined) {
      return `The new runs lack ${pluralizeCount(count, `"${update}" update`)} that the old runs received. Their callers must repeat them.`;
    }
    const sender = senders.find(({ signalNames }) => signalNames.includes(name));
    const remedy = sender
      ? `A replay to the trigger "${sender.label}" sends those that came from its topic.`
      : `No trigger sends them, so their senders must repeat them, for example with "pulsework workflows signal ${trigger.workflow} ID ${name}".`;
    return `The new runs need ${pluralizeCount(count, `"${name}" signal`)} that the old runs received. ${remedy}`;
  });
}

function describeCancellations(replay: TriggerReplay, senders: readonly Trigger[], options: ReplayOptions): string[] {
  const { trigger } = replay;
  const notes: string[] = [];
  if (trigger.canCancel && options.again === true && options.newest !== true) {
    notes.push(`A replayed cancellation also stops a run of ${trigger.workflow} that was retried or started again.`);
  }
  for (const { label } of senders.filter(({ canCancel }) => canCancel && beginsRuns(replay))) {
    notes.push(
      `The new runs lack the cancellations that the old runs received. A replay to the trigger "${label}" sends them, so run it at once.`,
    );
  }
  return notes;
}
