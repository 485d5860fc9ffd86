// Pauses a workflow or its type, and warns of the work that a retry or fork repeats.
import type { VNode } from 'preact';
import { Action } from '../frame/actions.js';
import { post } from '../frame/api.js';
import { Badge, Notice } from '../frame/layout.js';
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

export function RepeatWarning({ name, id }: Target): VNode | null {
  const { data, error } = usePoll<{ readonly warning?: string }>('workflows/repeats', { name, id }, 60_000);
  const text = data?.warning ?? error?.message;
  return text === undefined ? null : <Notice tone="warn">{text}</Notice>;
}
