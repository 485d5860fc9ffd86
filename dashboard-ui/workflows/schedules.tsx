// Lists schedules, shows one, and pauses, resumes or triggers it.
import type { VNode } from 'preact';
import { useRef } from 'preact/hooks';
import type { ScheduleRow, ScheduleView } from '../../src/tools/dashboard/routes/schedules.js';
import { Action, toast } from '../frame/actions.js';
import type { Post } from '../frame/api.js';
import { Badge, Card, Empty, Facts, Loaded, Notice, PageHeader, Time } from '../frame/layout.js';
import { href, navigate, type PageProps } from '../frame/router.js';
import { Table, type Column } from '../frame/table.js';
import { usePoll } from '../frame/use-poll.js';
import { Value } from '../frame/value.js';
import { ATTRIBUTE, WorkflowLink } from './labels.js';

const COLUMNS: readonly Column<ScheduleRow>[] = [
  { header: 'Schedule', cell: ({ workflow, id }) => <a href={href(['schedules', workflow, id])}>{id}</a> },
  { header: 'Status', cell: statusBadge },
  { header: 'Workflow', cell: ({ workflow }) => <span class="nowrap">{workflow}</span> },
  { header: 'When', cell: ({ timing }) => <span class="mono nowrap">{timing}</span> },
  { header: 'Next', cell: ({ nextMs }) => <Time ms={nextMs} /> },
  { header: 'Last workflow', cell: (schedule) => schedule.error ?? lastWorkflow(schedule) },
  { header: '', cell: (schedule) => <ScheduleActions schedule={schedule} /> },
];

export function SchedulesPage(): VNode {
  const poll = usePoll<readonly ScheduleRow[]>('schedules');
  const empty = (
    <Empty title="No schedules">
      Create one with <code>workflows.schedules.set()</code> or <code>pulsework schedules set</code>.
    </Empty>
  );
  return (
    <>
      <PageHeader title="Schedules" subtitle="From the workflow store, across all workers" />
      <Card flush>
        <Loaded poll={poll}>
          {(rows) => (
            <div class="schedule-list">
              <Table
                label="Schedules"
                rows={rows}
                rowKey={({ workflow, id }) => `${workflow}/${id}`}
                columns={COLUMNS}
                empty={empty}
              />
            </div>
          )}
        </Loaded>
      </Card>
    </>
  );
}

export function SchedulePage({ params: { name = '', id = '' } }: PageProps): VNode {
  const poll = usePoll<ScheduleView>('schedules/show', { name, id });
  const back = { href: href(['schedules']), label: 'Schedules' };
  const started = href(['workflows'], { name, [`${ATTRIBUTE}pulsework.schedule`]: id });
  return (
    <>
      <PageHeader title={id} subtitle={name} back={back} badge={poll.data && statusBadge(poll.data)}>
        {poll.data && <ScheduleActions schedule={poll.data} />}
      </PageHeader>
      <Loaded poll={poll}>
        {(schedule) => (
          <Card title="Details" actions={<a href={started}>Show its workflows</a>}>
            {schedule.error && (
              <Notice tone="bad" title="The last workflow did not start">
                {schedule.error}
              </Notice>
            )}
            <Facts
              items={[
                ['When', <span class="mono">{schedule.timing}</span>],
                ['Next', <Time ms={schedule.nextMs} />],
                ['Last workflow', lastWorkflow(schedule)],
                [
                  'Defined in',
                  schedule.isInConfig && 'The config of the workers. To delete the schedule, remove it there.',
                ],
                ['Overlap', schedule.overlap],
                ['Catch-up', schedule.catchUp],
                ['Queued ticks', schedule.queued],
              ]}
            />
            {schedule.input && <Value label="Input" value={schedule.input} />}
          </Card>
        )}
      </Loaded>
    </>
  );
}

function statusBadge({ paused, isTypePaused, error }: ScheduleRow): VNode {
  if (paused) return <Badge tone="warn">paused</Badge>;
  if (isTypePaused) return <Badge tone="warn">type paused</Badge>;
  return error === undefined ? <Badge tone="good">active</Badge> : <Badge tone="bad">failing</Badge>;
}

function lastWorkflow({ workflow, lastWorkflowId }: ScheduleRow): VNode {
  return lastWorkflowId ? <WorkflowLink name={workflow} id={lastWorkflowId} /> : <span class="muted">None yet</span>;
}

function ScheduleActions({
  schedule: { workflow: name, id, state, shownMs, paused, queued, isTypePaused, isInConfig },
}: {
  readonly schedule: ScheduleRow;
}): VNode {
  // A repeat from the same dialog must name the same time.
  const first = useRef<{ readonly post: Post; readonly shownMs: number } | undefined>(undefined);
  const trigger = async (_: FormData, post: Post): Promise<void> => {
    if (first.current?.post !== post) first.current = { post, shownMs };
    const request = { name, id, state, shownMs: first.current.shownMs };
    const { workflowId } = await post<{ workflowId: string }>('schedules/trigger', request);
    toast(`Requested workflow ${workflowId}${isTypePaused ? '. It waits until the type is unpaused.' : ''}`);
  };
  const remove = async (_: FormData, post: Post): Promise<void> => {
    await post('schedules/delete', { name, id, state });
    navigate(href(['schedules']));
  };
  // The key closes an open dialog whose meaning has changed.
  return (
    <div key={state} class="schedule-actions">
      {paused ? (
        <Action
          key="resume"
          label="Resume"
          confirm={{ title: `Resume ${id}?` }}
          run={(_, post) => post('schedules/resume', { name, id, state })}
          done="Schedule resumed"
        >
          <p>The schedule starts {name} workflows again, from its next tick.</p>
        </Action>
      ) : (
        <Action
          key={`pause ${queued > 0}`}
          label="Pause"
          confirm={queued > 0 ? { title: `Pause ${id}?` } : undefined}
          run={(_, post) => post('schedules/pause', { name, id, state })}
          done="Schedule paused"
        >
          <p>Pausing drops the ticks that wait for the previous workflow.</p>
        </Action>
      )}
      <Action label="Trigger" confirm={{ title: `Trigger ${id}?` }} run={trigger}>
        {isTypePaused ? (
          <Notice tone="warn">
            All {name} workflows are paused. The extra workflow waits until the type is unpaused.
          </Notice>
        ) : (
          <p>An extra {name} workflow starts now, even if the schedule is paused or its last workflow is unfinished.</p>
        )}
      </Action>
      {!isInConfig && (
        <Action
          label="Delete"
          kind="danger"
          confirm={{ title: `Delete ${id}?`, label: 'Delete schedule' }}
          run={remove}
          done="Schedule deleted"
        >
          <p>The schedule starts no more workflows. Those that are running continue.</p>
        </Action>
      )}
    </div>
  );
}
