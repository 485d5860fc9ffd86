// Pauses a workflow or its type, and warns of the work that a retry or fork repeats.
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { WaitingStartsView } from '../../src/dashboard/routes/workflow-views.js';
import { Action } from '../frame/actions.js';
import { post } from '../frame/api.js';
import { Badge, Field, Notice } from '../frame/layout.js';
import { usePoll, type Poll } from '../frame/use-poll.js';
import { Value } from '../frame/value.js';

interface Target {
  readonly name: string;
  readonly id: string;
  readonly createdMs?: number;
}

export function PauseAction({ isPaused, ...target }: Target & { readonly isPaused: boolean }): VNode {
  return isPaused ? (
    <Action label="Unpause" run={() => post('workflows/unpause', target)} done="Unpause requested" />
  ) : (
    <Action label="Pause" run={() => post('workflows/pause', target)} done="Pause requested" />
  );
}

export function TypePauseAction({ name }: Pick<Target, 'name'>): VNode {
  const isPaused = usePoll<{ readonly isPaused: boolean }>('workflows/type', { name }).data?.isPaused;
  return isPaused ? (
    <>
      <Badge tone="warn">Paused</Badge>
      <Action label="Unpause this type" run={() => post('workflows/resume-type', { name })} />
    </>
  ) : (
    <Action
      label="Pause this type"
      confirm={{ title: `Pause all ${name} workflows?` }}
      run={() => post('workflows/pause-type', { name })}
    >
      <p>Running steps finish. Signals and new workflows wait.</p>
    </Action>
  );
}

/** The starts that a cancellation or termination withdraws. */
export function DroppedStarts({ name, id }: Target): VNode {
  const inputs = usePoll<WaitingStartsView>('workflows/waiting-starts', { name, id }).data ?? [];
  return (
    <>
      {inputs.length > 0 && (
        <Notice tone="warn">This drops the accepted starts that wait for this run. Start them again afterwards.</Notice>
      )}
      {inputs.map((input) => (
        <Value label="Input of a waiting start" value={input} />
      ))}
    </>
  );
}

interface Rerun extends Target {
  /** @default 'retry' */
  readonly action?: 'retry' | 'fork';
  readonly from?: string | number | undefined;
  readonly keepFinished?: boolean;
  readonly withSignals?: boolean;
}

interface RerunPreview {
  readonly restart?: string;
  readonly warning?: string;
  readonly newKeys?: string;
}

export function useRerunPreview(rerun: Rerun | undefined): Poll<RerunPreview> {
  return usePoll(rerun && 'workflows/repeats', { action: 'retry', ...rerun }, 60_000);
}

export function PreviewNotice({ preview: { data, error } }: { readonly preview: Poll<RerunPreview> }): VNode | null {
  const text = error?.message ?? [data?.restart, data?.warning, data?.newKeys].filter(Boolean).join(' ');
  return text === '' ? null : <Notice tone="warn">{text}</Notice>;
}

export function RepeatWarning(rerun: Rerun): VNode {
  return <PreviewNotice preview={useRerunPreview(rerun)} />;
}

/** The choice of a fork's signals, and the preview that follows from it. */
export function ForkSignals({ name, id, from, keepFinished = false }: Rerun): VNode {
  const [withSignals, setWithSignals] = useState(false);
  return (
    <>
      {from !== '' && (
        <label>
          <input
            type="checkbox"
            name="withSignals"
            checked={withSignals}
            onChange={(event) => setWithSignals(event.currentTarget.checked)}
          />{' '}
          Deliver the signals that this workflow received after that step
        </label>
      )}
      <RepeatWarning
        action="fork"
        name={name}
        id={id}
        from={from}
        keepFinished={keepFinished}
        withSignals={withSignals}
      />
    </>
  );
}

export interface Choice {
  readonly from: string;
  readonly keepFinished: boolean;
}

export const NO_CHOICE: Choice = { from: '', keepFinished: false };

/** The choice between `keepFinished` and `from` after a refusal. Each disables the other. */
export function ChoiceFields({
  choice: { from, keepFinished },
  onChange,
  hasFrom = true,
}: {
  readonly choice: Choice;
  readonly onChange: (choice: Choice) => void;
  readonly hasFrom?: boolean;
}): VNode {
  return (
    <>
      {hasFrom && (
        <Field label="First step to run again" hint="Optional. The name or number of a step.">
          <input
            name="from"
            autocomplete="off"
            disabled={keepFinished}
            onInput={(event) => onChange({ keepFinished, from: event.currentTarget.value })}
          />
        </Field>
      )}
      <label>
        <input
          type="checkbox"
          name="keepFinished"
          checked={keepFinished}
          disabled={from !== ''}
          onChange={(event) => onChange({ from, keepFinished: event.currentTarget.checked })}
        />{' '}
        Keep the finished work, which is still valid and has undone nothing
      </label>
    </>
  );
}

/** The choices of a fork, with the work that they repeat. */
export function ForkPoint({ name, id }: Target): VNode {
  const [choice, setChoice] = useState(NO_CHOICE);
  return (
    <>
      <ChoiceFields choice={choice} onChange={setChoice} />
      <ForkSignals name={name} id={id} {...choice} />
    </>
  );
}
