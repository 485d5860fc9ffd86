// Starts a replay: the form, and the confirmation of what it has counted.
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { MessageChoices } from '../../src/tools/dashboard/routes/messages.js';
import type { ReplayJob } from '../../src/tools/dashboard/routes/replay.js';
import type { Overview } from '../../src/tools/operations/monitor/types.js';
import { Action, Dialog } from '../frame/actions.js';
import type { Post } from '../frame/api.js';
import { plural } from '../frame/format.js';
import { HandlerEffects } from '../frame/handler-effects.js';
import { useHandlerLabel } from '../frame/handler-name.js';
import { Field, Notice } from '../frame/layout.js';
import { Preview } from '../frame/preview.js';
import { useSession } from '../frame/session.js';
import { TimeRangeFields, readFormWithRange } from '../frame/time-range.js';
import { trimForm } from '../frame/trimmed-form.js';
import { usePoll } from '../frame/use-poll.js';
import { ReplayOutcome, ReplaySelection, useReplayJob } from './replay-result.js';

const LABEL_BY_SWITCH = {
  again: 'Repeat work that is already recorded',
  newest: 'For a trigger: use only the newest start, if its run has another input',
  replace: 'Also cancel and replace such runs if they are unfinished',
  dryRun: 'Only count the messages, and ask before replaying them',
};

export function ReplayAction({ handlers }: { readonly handlers: readonly string[] }): VNode {
  const [countId, setCountId] = useState<string>();
  const start = async (form: FormData, post: Post): Promise<void> => {
    const switches = Object.fromEntries(Object.keys(LABEL_BY_SWITCH).map((name) => [name, form.has(name)]));
    const job = await post<ReplayJob>('replay', { ...readFormWithRange(trimForm(form)), ...switches });
    if (job.dryRun === true) setCountId(job.id);
  };
  return (
    <>
      <Action label="Replay" confirm={{ title: 'Replay messages to one handler', label: 'Start' }} run={start}>
        <ReplayFields handlers={handlers} />
      </Action>
      {countId !== undefined && <CountConfirmation id={countId} onClose={() => setCountId(undefined)} />}
    </>
  );
}

function ReplayFields({ handlers }: { readonly handlers: readonly string[] }): VNode {
  const labelOf = useHandlerLabel();
  const [chosen, setChosen] = useState('');
  const [switches, setSwitches] = useState<Readonly<Record<string, boolean>>>({ dryRun: true });
  const handler = handlers.length === 1 ? (handlers[0] ?? '') : chosen;
  return (
    <>
      <Field label="Handler">
        <select name="handler" required value={handler} onChange={(event) => setChosen(event.currentTarget.value)}>
          <option value="">Choose a handler</option>
          {handlers.map((name) => (
            <option key={name} value={name}>
              {labelOf(name)}
            </option>
          ))}
        </select>
      </Field>
      <div class="field-pairs">
        <TimeRangeFields isRequired />
        <Field label="Key" hint="Optional.">
          <input name="key" autocomplete="off" />
        </Field>
        <Field label="Event types" hint="Optional. Separate them with commas.">
          <input name="types" autocomplete="off" />
        </Field>
        <Field label="Replay id" hint="To continue an earlier repair.">
          <input name="replayId" autocomplete="off" />
        </Field>
        <Field label="From position" hint="To continue a stopped replay.">
          <input name="from" autocomplete="off" />
        </Field>
      </div>
      {Object.entries(LABEL_BY_SWITCH).map(([name, label]) => (
        <label key={name}>
          <input
            type="checkbox"
            name={name}
            checked={switches[name] === true}
            onChange={(event) => setSwitches({ ...switches, [name]: event.currentTarget.checked })}
          />{' '}
          {label}
        </label>
      ))}
      {switches['dryRun'] !== true && <Consequences handler={handler} again={switches['again']} />}
    </>
  );
}

function Consequences({ handler, again }: Pick<ReplayJob, 'handler' | 'again'>): VNode {
  const { standalone, host, processId } = useSession();
  return (
    <>
      <RepeatedWork handler={handler} again={again} />
      <HandlerEffects action="replay" isAffected={({ name }) => name === handler} />
      <Notice title={`The code of ${standalone ? 'this dashboard process' : 'this worker'} will run`}>
        The handler runs in process {processId} on {host}.{' '}
        {standalone
          ? 'Deploying the workers does not update it, so restart it with your fix first.'
          : 'Deploy your fix to this worker first.'}
      </Notice>
    </>
  );
}

function RepeatedWork({ handler, again }: Pick<ReplayJob, 'handler' | 'again'>): VNode {
  const choices = usePoll<MessageChoices>('messages/choices', {}, Infinity);
  const brokerStats = usePoll<Overview>('overview', {}, Infinity).data?.brokerStats;
  return (
    <Preview poll={choices}>
      {({ handlers, recordingHandlers }) => {
        const recordsNoWork = handlers.includes(handler) && !recordingHandlers.includes(handler);
        if (again !== true && !recordsNoWork) return null;
        return (
          <Notice tone="warn" title="Finished work runs again, including any payment">
            {recordsNoWork && 'The handler has neither "idempotent" nor "effects", so it has recorded no work. '}
            {again === true &&
              brokerStats !== 'available' &&
              "Without Pulsar's admin API, a message that still waits or has a dead letter is replayed too. It can then run twice."}
          </Notice>
        );
      }}
    </Preview>
  );
}

export function confirmLabelOf({ selected = 0 }: ReplayJob): string {
  return `Replay ${plural(selected, 'message')}`;
}

/** @param id the job of the count. The server keeps its handler, range and key. */
export function CountConfirmation({ id, onClose }: { readonly id: string; readonly onClose: () => void }): VNode {
  const poll = useReplayJob();
  const count = poll.data?.id === id ? poll.data : undefined;
  return (
    <Dialog
      title="Replay the counted messages?"
      confirmLabel={count?.canConfirm === true ? confirmLabelOf(count) : 'Replay'}
      disabled={count?.canConfirm !== true}
      onConfirm={(_, post) => post('replay/confirm', { id })}
      onClose={onClose}
    >
      <Preview poll={poll}>
        {() =>
          count === undefined ? (
            <Notice tone="warn">This count has been replayed, or another has replaced it.</Notice>
          ) : (
            <>
              {count.canConfirm && <Consequences {...count} />}
              <ReplaySelection {...count} />
              <ReplayOutcome {...count} />
            </>
          )
        }
      </Preview>
    </Dialog>
  );
}
