// Pauses a workflow or its type, and warns of the work that a retry or fork repeats.
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { Action } from '../frame/actions.js';
import { post } from '../frame/api.js';
import { Badge, Field, Notice } from '../frame/layout.js';
import { usePoll } from '../frame/use-poll.js';

interface Target {
  readonly name: string;
  readonly id: string;
  readonly createdMs?: number;
}

export function PauseActions(target: Target): VNode {
  return (
    <>
      <Action label="Pause" run={() => post('workflows/pause', target)} done="Pause requested" />
      <Action label="Continue" run={() => post('workflows/resume', target)} done="Continuation requested" />
    </>
  );
}

export function TypePauseAction({ name }: Pick<Target, 'name'>): VNode {
  const isPaused = usePoll<{ readonly isPaused: boolean }>('workflows/type', { name }).data?.isPaused;
  return isPaused ? (
    <>
      <Badge tone="warn">Paused</Badge>
      <Action label="Continue this type" run={() => post('workflows/resume-type', { name })} />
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

export function RepeatWarning({
  name,
  id,
  from,
}: Target & { readonly from?: string | number | undefined }): VNode | null {
  const { data, error } = usePoll<{ readonly warning?: string }>('workflows/repeats', { name, id, from }, 60_000);
  const text = error?.message ?? data?.warning;
  return text === undefined ? null : <Notice tone="warn">{text}</Notice>;
}

/** The field for the first step of a fork, with the work that this choice repeats. */
export function ForkPoint({ name, id }: Target): VNode {
  const [from, setFrom] = useState('');
  return (
    <>
      <Field label="First step to run again" hint="Optional. The name or number of a step.">
        <input name="from" autocomplete="off" onInput={(event) => setFrom(event.currentTarget.value)} />
      </Field>
      <RepeatWarning name={name} id={id} from={from} />
    </>
  );
}
