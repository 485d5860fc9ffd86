// What a replay selects, and what it has done or would do.
import type { VNode } from 'preact';
import type { ReplayJob } from '../../src/tools/dashboard/routes/replay.js';
import { formatCount, formatTime, plural } from '../frame/format.js';
import { HandlerName } from '../frame/handler-name.js';
import { Facts, Stat, Stats } from '../frame/layout.js';
import { usePoll, type Poll } from '../frame/use-poll.js';
import { Notes } from './repairs.js';

/** The data has no `id` until the first replay. */
export function useReplayJob(): Poll<ReplayJob | { readonly id?: undefined; readonly isRunning?: undefined }> {
  return usePoll<ReplayJob>('replay', undefined, ({ isRunning }) => (isRunning ? 500 : 2_000));
}

export function ReplaySelection(job: ReplayJob): VNode {
  const { handler, sinceMs, untilMs, key, types, from, again, newest, replace } = job;
  const switches = [
    again && 'repeats recorded work',
    newest && 'uses only the newest start',
    replace && 'cancels and replaces unfinished runs',
  ].filter(Boolean);
  return (
    <Facts
      items={[
        ['Handler', <HandlerName name={handler} />],
        ['Published', `${formatTime(sinceMs)} to ${formatTime(untilMs)}`],
        ['Key', key],
        ['Event types', types?.join(', ')],
        ['From position', from],
        ['Options', switches.length > 0 && switches.join(', ')],
      ]}
    />
  );
}

export function ReplayOutcome(job: ReplayJob): VNode {
  const { dryRun, workflows, replacedRuns, notes = [] } = job;
  const note = dryRun ? 'predicted' : undefined;
  return (
    <>
      <p>{summaryOf(job)}</p>
      {workflows && (
        <Stats>
          <Stat label="Runs started" value={formatCount(workflows.runsStarted)} note={note} />
          <Stat label="Runs replaced" value={formatCount(workflows.runsReplaced)} note={note} />
          <Stat label="Starts ignored" value={formatCount(workflows.startsIgnored)} note={note} />
          <Stat label="Signals needed" value={formatCount(workflows.signalsNeeded)} note={note} />
        </Stats>
      )}
      {replacedRuns && (
        <p>
          {dryRun ? 'Histories that would be deleted: ' : 'Deleted histories: '}
          <code>{replacedRuns.map(({ name, id }) => `${name}/${id}`).join(', ')}</code>
        </p>
      )}
      <Notes notes={notes} />
    </>
  );
}

function summaryOf({ isRunning, dryRun, selected, completed, suppressed, failed, skipped }: ReplayJob): string {
  if (selected === undefined) return isRunning ? 'Reading messages…' : 'No message ran.';
  if (dryRun !== true) {
    return `Replayed ${completed} of ${selected}: ${suppressed} suppressed, ${failed} failed, ${skipped} skipped.`;
  }
  const counts = `${plural(selected, 'message')}, and skip ${formatCount(skipped)}`;
  return isRunning ? `Counting: would replay ${counts} so far.` : `Would replay ${counts}.`;
}
