// The buttons at the top of a workflow's page.
import type { VNode } from 'preact';
import type { WaitingStartsView, WorkflowView } from '../../src/tools/dashboard/routes/workflow-views.js';
import { Action, toast } from '../frame/actions.js';
import { download, messageOf, type Post } from '../frame/api.js';
import { Field, Notice } from '../frame/layout.js';
import { Preview } from '../frame/preview.js';
import { href, navigate, withQuery } from '../frame/router.js';
import { usePoll } from '../frame/use-poll.js';
import { Value } from '../frame/value.js';
import { CancelWarning } from './cancel-warning.js';
import { ForkAction } from './fork-action.js';
import { PauseAction } from './pause-actions.js';
import { ResumeAction } from './resume-action.js';
import { RetryAction } from './retry-dialog.js';
import { PauseDelay } from './run-state.js';
import { WakeAction } from './wake-action.js';

interface Props {
  readonly workflow: WorkflowView;
}

/** The answers to a stuck workflow stand beside its questions instead. */
export function RunActions({ workflow, hasChildren }: Props & { readonly hasChildren: boolean }): VNode {
  return (
    <>
      {workflow.stuck === undefined && <ResumeAction workflow={workflow} />}
      {workflow.stuck === undefined && <RetryAction workflow={workflow} />}
      {workflow.endedMs === undefined && <RunningActions workflow={workflow} />}
      {workflow.status === 'terminated' && hasChildren && <StopChildrenAction workflow={workflow} />}
      {workflow.endedMs !== undefined && <ForkAction workflow={workflow} />}
      <RecordActions workflow={workflow} />
    </>
  );
}

function StopChildrenAction({ workflow: { name, id, state } }: Props): VNode {
  return (
    <Action
      label="Stop children"
      kind="danger"
      confirm={{ title: `Terminate the children of ${id}?`, label: 'Terminate children' }}
      run={(_, post) => post('workflows/terminate', { name, id, state, children: true })}
      done="The attached children have ended"
    >
      <p>The attached children that are still running end at once. No compensation runs.</p>
    </Action>
  );
}

function RecordActions({ workflow: { name, id, state, endedMs } }: Props): VNode {
  const remove = async (_: FormData, post: Post): Promise<void> => {
    await post('workflows/delete', { name, id, state });
    navigate(href(['workflows']));
  };
  const exportHistory = (): void =>
    void download(withQuery('workflows/export', { name, id, download: 'history' }), `${name}-${id}-history.json`).catch(
      (error: unknown) => toast(messageOf(error), 'bad'),
    );
  return (
    <>
      <button type="button" onClick={exportHistory}>
        Export
      </button>
      {endedMs !== undefined && (
        <Action
          label="Delete"
          kind="danger"
          confirm={{ title: `Delete ${id}?`, label: 'Delete workflow' }}
          run={remove}
          done="Workflow deleted"
        >
          <p>
            The workflow and its history are deleted permanently. Its id can then be used again. Its children are kept.
          </p>
        </Action>
      )}
    </>
  );
}

function RunningActions({ workflow }: Props): VNode {
  const { name, id, state, signals } = workflow;
  return (
    <>
      <Action
        label="Signal"
        confirm={{ title: `Send a signal to ${id}`, label: 'Send signal' }}
        run={(form, post) => post('workflows/signal', { ...Object.fromEntries(form), name, id, state })}
        done="Signal sent"
      >
        <PauseDelay workflow={workflow} />
        <Field label="Signal name" hint={signals.length > 0 && `Known signals: ${signals.join(', ')}`}>
          <input name="signal" list="workflow-signals" required autocomplete="off" />
        </Field>
        <datalist id="workflow-signals">
          {signals.map((signal) => (
            <option key={signal} value={signal} />
          ))}
        </datalist>
        <Field label="Payload" hint="JSON. Leave it empty to send no payload.">
          <textarea name="payload" rows={5} spellcheck={false} />
        </Field>
      </Action>
      <WakeAction workflow={workflow} />
      <PauseAction workflow={workflow} />
      <StopActions workflow={workflow} />
    </>
  );
}

function StopActions({ workflow }: Props): VNode {
  const { name, id, state } = workflow;
  const send = (verb: string) => (form: FormData, post: Post) =>
    post(`workflows/${verb}`, { ...Object.fromEntries(form), name, id, state });
  return (
    <>
      <Action
        label="Cancel"
        kind="danger"
        confirm={{ title: `Cancel ${id}?`, label: 'Cancel workflow' }}
        run={send('cancel')}
        done="Cancellation requested"
      >
        <PauseDelay workflow={workflow} />
        <p>{describeCancellation(workflow)}</p>
        <CancelWarning name={name} id={id} />
        <label>
          <input type="checkbox" name="force" /> Force: also abort the cleanup after a cancellation or timeout,
          including a refund
        </label>
        <DroppedStarts name={name} id={id} />
      </Action>
      <Action
        label="Terminate"
        kind="danger"
        confirm={{ title: `Terminate ${id}?`, label: 'Terminate workflow' }}
        run={send('terminate')}
        done="Termination requested"
      >
        <p>The workflow ends at once. No compensation runs, and by default its children keep running.</p>
        <p>A remote step whose request was sent can still run, and nothing undoes it.</p>
        <label>
          <input type="checkbox" name="children" /> Also terminate its attached children
        </label>
        <DroppedStarts name={name} id={id} />
      </Action>
    </>
  );
}

function describeCancellation({ status, stuck }: WorkflowView): string {
  if (status === 'blocked') {
    return 'The workflow is blocked, so it may compensate nothing until you deploy a fix. The cancellation is stored for then.';
  }
  if (status !== 'stuck') {
    return 'The workflow stops waiting, cancels its children and compensates its completed steps. Past its point of no return, it refuses that, and a forced cancellation undoes nothing.';
  }
  return stuck?.steps.every(({ kind }) => kind === 'held-step')
    ? 'The workflow cancels its children and compensates its completed steps. If a held step has a compensation, the workflow first waits for your answer about that step.'
    : 'The workflow is stuck in its compensation, and compensates nothing more until you answer its question.';
}

/** The starts that a cancellation or termination withdraws. */
function DroppedStarts({ name, id }: Pick<WorkflowView, 'name' | 'id'>): VNode {
  return (
    <Preview poll={usePoll<WaitingStartsView>('workflows/waiting-starts', { name, id })} isOptional>
      {(inputs) => (
        <>
          {inputs.length > 0 && (
            <Notice tone="warn">
              This drops the accepted starts that wait for this run. Start them again afterwards.
            </Notice>
          )}
          {inputs.map((input) => (
            <Value label="Input of a waiting start" value={input} />
          ))}
        </>
      )}
    </Preview>
  );
}
