// One workflow: its state, timeline, values and actions.
import type { ComponentChildren, VNode } from 'preact';
import type { RelatedView, WorkflowView } from '../../src/dashboard/routes/workflow-views.js';
import { Action, toast } from '../frame/actions.js';
import { download, messageOf, post } from '../frame/api.js';
import { formatCount, formatDuration, formatTime, shortTopic } from '../frame/format.js';
import { Card, Facts, Field, Loaded, Notice, PageHeader } from '../frame/layout.js';
import { href, navigate, withQuery, type PageProps } from '../frame/router.js';
import { usePoll } from '../frame/use-poll.js';
import { Value } from '../frame/value.js';
import { CancelWarning } from './cancel-warning.js';
import { ATTRIBUTE, StateBadge, TONES, WorkflowLink } from './labels.js';
import { StuckSteps } from './stuck-steps.js';
import { Timeline } from './timeline.js';
import { DroppedStarts, ForkPoint, PauseAction } from './repair-controls.js';
import { RetryAction } from './retry-dialog.js';
import { QueryCard } from './query-card.js';

interface Props {
  readonly workflow: WorkflowView;
}

/** A trigger usually starts its workflow within this time. The message's page can look further back. */
const USUAL_TRIGGER_LAG_MS = 60_000;

const HEADLINES: Partial<Record<WorkflowView['status'], string>> = {
  failed: 'The workflow failed',
  stuck: 'The workflow waits for an operator',
  blocked: 'The workflow is blocked until you deploy a fix',
};

/** A new workflow can take the id. `createdMs` then closes open dialogs, and makes the server reject their requests. */
export function WorkflowPage({ params: { name = '', id = '' }, query }: PageProps): VNode {
  const poll = usePoll<WorkflowView>('workflows/show', { name, id });
  const { data } = poll;
  const related = usePoll<RelatedView>('workflows/related', { name, id }, 5_000).data;
  const back = { href: href(['workflows']), label: 'Workflows' };
  return (
    <>
      <PageHeader title={id} subtitle={name} back={back} badge={data && <StateBadge state={data.status} />}>
        {data && <Actions key={data.createdMs} workflow={data} hasChildren={related?.children !== undefined} />}
      </PageHeader>
      <Loaded poll={poll}>
        {(workflow) => (
          <>
            {HEADLINES[workflow.status] && (
              <Notice tone={TONES[workflow.status]} title={HEADLINES[workflow.status]}>
                {workflow.detail}
              </Notice>
            )}
            {workflow.hasFailingStep && (
              <Notice tone="warn" title="A step is failing">
                {workflow.detail}
              </Notice>
            )}
            {workflow.status === 'running' && related?.queue && <QueueNotice {...related.queue} />}
            {workflow.stuck && <StuckSteps key={workflow.createdMs} name={name} id={id} stuck={workflow.stuck} />}
            <div class="workflow-layout">
              <Timeline key={workflow.createdMs} workflow={workflow} query={query} />
              <div class="columns">
                <Details workflow={workflow} related={related} />
                <Card title="Input and result">
                  {workflow.input ? <Value label="Input" value={workflow.input} /> : <p class="muted">No input</p>}
                  {workflow.result && <Value label="Result" value={workflow.result} />}
                  {workflow.error && <Value label="Error" value={workflow.error} />}
                </Card>
                <QueryCard key={`${name}/${id}/${workflow.createdMs}`} workflow={workflow} />
              </div>
            </div>
          </>
        )}
      </Loaded>
    </>
  );
}

function QueueNotice({ limit, ahead }: NonNullable<RelatedView['queue']>): VNode {
  return (
    <Notice tone="info" title="The workflow is queued">
      It waits for {limit}
      {`, with about ${formatCount(ahead)} ahead.`}
    </Notice>
  );
}

function Details({ workflow, related }: Props & { readonly related: RelatedView | undefined }): VNode {
  const { status, detail, version, run, retries, parent, attributes, createdMs, endedMs } = workflow;
  const { traceId, url } =
    usePoll<{ traceId?: string; url?: string }>('workflows/trace', { name: workflow.name, id: workflow.id }, 60_000)
      .data ?? {};
  const links = attributes.map(({ name, value, isSearchable }) => (
    <div class="mono">
      {isSearchable ? (
        <a href={href(['workflows'], { [ATTRIBUTE + name]: value })}>{`${name}=${value}`}</a>
      ) : (
        `${name}=${value}`
      )}
    </div>
  ));
  return (
    <Card title="Details">
      <Facts
        items={[
          ['Workflow', <a href={href(['workflows'], { name: workflow.name })}>{workflow.name}</a>],
          ['Version', version],
          ['Now', status === 'running' && !workflow.hasFailingStep && detail],
          ['Started', formatTime(createdMs)],
          ['Started by', startMessageLink(workflow)],
          ['Ended', endedMs && formatTime(endedMs)],
          ['Duration', endedMs && formatDuration(endedMs - createdMs)],
          [
            'Trace',
            url ? (
              <a href={url} rel="noreferrer">
                {traceId}
              </a>
            ) : (
              traceId
            ),
          ],
          ['Run', run],
          ['Retries', retries],
          ['Parent', parent && <WorkflowLink name={parent.name} id={parent.id} />],
          [
            'Children',
            related?.children && (
              <>
                {related.children.map(childRow)}
                {related.moreChildren > 0 && `and ${formatCount(related.moreChildren)} more in the timeline`}
              </>
            ),
          ],
          ...descendantFacts(related),
          [
            'Forks',
            related?.forks?.map((fork) => (
              <div class="row">
                <WorkflowLink name={workflow.name} id={fork.id} /> {fork.status}
              </div>
            )),
          ],
          ['Attributes', links.length > 0 && links],
        ]}
      />
    </Card>
  );
}

function descendantFacts(related: RelatedView | undefined): (readonly [string, ComponentChildren])[] {
  return [
    ['Stuck descendants', related?.stuckDescendants?.map(childRow)],
    ['Descendants', related?.mayMissDescendants && 'Not all were checked for stuck runs'],
  ];
}

function childRow({ name, id, status }: NonNullable<RelatedView['children']>[number]): VNode {
  return (
    <div class="row workflow-child">
      <WorkflowLink name={name} id={id} /> {status && <StateBadge state={status} />}
    </div>
  );
}

function startMessageLink({ startMessage, createdMs }: WorkflowView): VNode | undefined {
  if (startMessage === undefined) return undefined;
  const { topic, id, publishTimeMs } = startMessage;
  const range =
    publishTimeMs === undefined
      ? { sinceMs: createdMs - USUAL_TRIGGER_LAG_MS, untilMs: createdMs + USUAL_TRIGGER_LAG_MS }
      : { sinceMs: publishTimeMs, untilMs: publishTimeMs + 1 };
  return <a href={href(['messages', id], range)}>a message on {shortTopic(topic)}</a>;
}

function StopChildrenAction({ workflow: { name, id, createdMs } }: Props): VNode {
  return (
    <Action
      label="Stop children"
      kind="danger"
      confirm={{ title: `Terminate the children of ${id}?`, label: 'Terminate children' }}
      run={() => post('workflows/terminate', { name, id, createdMs, children: true })}
      done="The attached children have ended"
    >
      <p>The attached children that are still running end at once. No compensation runs.</p>
    </Action>
  );
}

function Actions({ workflow, hasChildren }: Props & { readonly hasChildren: boolean }): VNode {
  return (
    <>
      {workflow.canRetry && <RetryAction workflow={workflow} />}
      {workflow.endedMs === undefined && <RunningActions workflow={workflow} />}
      {workflow.status === 'terminated' && hasChildren && <StopChildrenAction workflow={workflow} />}
      <RecordActions workflow={workflow} />
    </>
  );
}

function RecordActions({ workflow: { name, id, status, createdMs, endedMs } }: Props): VNode {
  const fork = async (form: FormData): Promise<void> => {
    const fields = Object.fromEntries(form) as Record<'forkId', string>;
    await post('workflows/fork', { ...fields, name, id, createdMs });
    navigate(href(['workflows', name, fields.forkId]));
  };
  const remove = async (): Promise<void> => {
    await post('workflows/delete', { name, id, status, createdMs });
    navigate(href(['workflows']));
  };
  const exportHistory = (): void =>
    void download(withQuery('workflows/export', { name, id, download: 'history' }), `${name}-history.json`).catch(
      (error: unknown) => toast(messageOf(error), 'bad'),
    );
  return (
    <>
      {endedMs !== undefined && (
        <Action label="Fork" confirm={{ title: `Fork ${id}` }} run={fork} done="Fork started">
          <p>A copy starts with the results that this workflow has recorded. This workflow does not change.</p>
          <Field label="New id">
            <input name="forkId" required autocomplete="off" />
          </Field>
          <ForkPoint name={name} id={id} />
        </Action>
      )}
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

function RunningActions({ workflow: { name, id, createdMs, signals, isPaused } }: Props): VNode {
  const send = (verb: string) => (form: FormData) =>
    post(`workflows/${verb}`, { ...Object.fromEntries(form), name, id, createdMs });
  return (
    <>
      <Action
        label="Signal"
        confirm={{ title: `Send a signal to ${id}`, label: 'Send signal' }}
        run={send('signal')}
        done="Signal sent"
      >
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
      <PauseAction isPaused={isPaused} name={name} id={id} createdMs={createdMs} />
      <Action
        label="Cancel"
        kind="danger"
        confirm={{ title: `Cancel ${id}?`, label: 'Cancel workflow' }}
        run={send('cancel')}
        done="Cancellation requested"
      >
        <p>The workflow stops waiting, cancels its children and compensates its completed steps.</p>
        <CancelWarning name={name} id={id} />
        <label>
          <input type="checkbox" name="force" /> Force: also abort the cleanup of an earlier cancellation, including a
          refund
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
