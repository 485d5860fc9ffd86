// The buttons that pause and resume a handler, and the message about which workers confirmed a command.
import type { JSX } from 'preact';
import type { HandlerDetail } from '../../src/tools/operations/monitor/types.js';
import type { CommandResult } from '../../src/tools/operations/workers/worker-commands.js';
import { Action, toast } from '../frame/actions.js';
import type { Post } from '../frame/api.js';
import { plural } from '../frame/format.js';
import { Field, Notice } from '../frame/layout.js';

const NAMED_WORKERS = 5;
const RESUME_EFFECT = 'The handler runs again at once, beginning with the messages that have waited.';

/** @param done the start of the message after a success. */
export async function sendCommand(post: Post, action: string, body: object, done: string): Promise<void> {
  showResult(await post<Partial<CommandResult>>(`handler/${action}`, body), done);
}

function showResult({ confirmed, unconfirmed = [], consumerCheck }: Partial<CommandResult>, done: string): void {
  if (confirmed === undefined) return toast(done);
  const share = `${done} ${confirmed.length} of ${plural(confirmed.length + unconfirmed.length, 'worker')} confirmed`;
  const unchecked =
    consumerCheck && 'reason' in consumerCheck
      ? ` The broker's consumers were not checked: ${consumerCheck.reason}.`
      : '';
  const names =
    unconfirmed.length > 0
      ? `. Not confirmed: ${listOf(unconfirmed.map(({ worker, reason }) => `${worker} (${reason})`))}`
      : confirmed.length > 0
        ? `: ${listOf(confirmed)}`
        : '';
  toast(
    `${share}${names}.${unchecked}`,
    unconfirmed.length > 0 || consumerCheck?.state === 'failed' ? 'bad' : undefined,
  );
}

function listOf(names: readonly string[]): string {
  const others = names.length - NAMED_WORKERS;
  return names.slice(0, NAMED_WORKERS).join(', ') + (others > 0 ? ` and ${others} more` : '');
}

export function PauseButton({ name: handler, label, workerScope, worker, pause }: HandlerDetail): JSX.Element | null {
  if (workerScope === 'worker') {
    const isPaused = worker?.health.pausedBy.includes('operator');
    if (isPaused === undefined) return null;
    const done = isPaused ? 'Resumed in this worker.' : 'Paused in this worker. Other workers keep running.';
    return (
      <Action
        label={isPaused ? 'Resume in this worker' : 'Pause in this worker'}
        confirm={isPaused ? { title: `Resume ${label} in this worker?`, label: 'Resume' } : undefined}
        run={(_, post) => sendCommand(post, isPaused ? 'resume' : 'pause', { handler }, done)}
      >
        <p>{RESUME_EFFECT}</p>
      </Action>
    );
  }
  if (pause !== undefined) {
    return (
      <Action
        key={pause.id}
        label="Resume"
        confirm={{ title: `Resume ${label} on all workers?` }}
        run={(_, post) => sendCommand(post, 'resume', { handler, state: pause.id }, 'Resumed.')}
      >
        {pause.reason && (
          <Notice tone="warn" title="Reason for the pause">
            {pause.reason}
          </Notice>
        )}
        <p>{RESUME_EFFECT}</p>
      </Action>
    );
  }
  return (
    <Action
      key="pause"
      label="Pause"
      confirm={{ title: `Pause ${label} on all workers?` }}
      run={(form, post) => sendCommand(post, 'pause', { handler, state: '', reason: form.get('reason') }, 'Paused.')}
    >
      <p>Runs in progress finish. The pause also applies to workers that start later, until you resume the handler.</p>
      <Field label="Reason" hint="Optional. It is shown with the pause.">
        <input name="reason" maxLength={500} autocomplete="off" />
      </Field>
    </Action>
  );
}
