// The page of one workflow.
import type { ComponentChildren, VNode } from 'preact';
import type { RelatedView, WorkflowView } from '../../src/tools/dashboard/routes/workflow-views.js';
import { formatCount, formatDuration, formatTime, shortTopic } from '../frame/format.js';
import { Card, Facts, Loaded, PageHeader } from '../frame/layout.js';
import { href, type PageProps } from '../frame/router.js';
import { usePoll } from '../frame/use-poll.js';
import { Value } from '../frame/value.js';
import { ATTRIBUTE, StateBadge, WorkflowLink } from './labels.js';
import { QueryCard } from './query-card.js';
import { RunActions } from './run-actions.js';
import { RunBadges, RunNotices } from './run-state.js';
import { StuckSteps } from './stuck-steps.js';
import { Timeline } from './timeline.js';

interface Props {
  readonly workflow: WorkflowView;
}

/** A trigger usually starts its workflow within this time. The message's page can look further back. */
const USUAL_TRIGGER_LAG_MS = 60_000;

/** A new `state` closes the open dialogs. Until the page has it, the server refuses their requests. */
export function WorkflowPage({ params: { name = '', id = '' }, query }: PageProps): VNode {
  const poll = usePoll<WorkflowView>('workflows/show', { name, id });
  // Somebody has deleted the workflow.
  const data = poll.error?.status === 404 ? undefined : poll.data;
  const related = usePoll<RelatedView>('workflows/related', { name, id }, 5_000).data;
  const back = { href: href(['workflows']), label: 'Workflows' };
  return (
    <>
      <PageHeader title={id} subtitle={name} back={back} badge={data && <RunBadges workflow={data} />}>
        {data && <RunActions key={data.state} workflow={data} hasChildren={related?.children !== undefined} />}
      </PageHeader>
      <Loaded poll={{ ...poll, data }}>
        {(workflow) => (
          <>
            <RunNotices workflow={workflow} queue={related?.queue} />
            {workflow.stuck && <StuckSteps key={workflow.state} workflow={workflow} stuck={workflow.stuck} />}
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
