// The handler view: status, figures, charts and controls of one handler.
import type { JSX } from 'preact';
import type { ActivityPoint, HandlerDetail, SubscriptionPoint } from '../../src/operations/monitor/types.js';
import { Action } from '../frame/actions.js';
import { post } from '../frame/api.js';
import { formatCount, formatDuration, formatRate } from '../frame/format.js';
import { Loaded, Notice, PageHeader, Stat, Stats } from '../frame/layout.js';
import { href, type PageProps } from '../frame/router.js';
import { usePoll } from '../frame/use-poll.js';
import { CoverageNote, SCOPES, StatusBadge, TONES, runRate, shortSource } from './figures.js';
import { BlockedKeys, Consumers, RecentFailures, WaitingRetries } from './handler-lists.js';
import { RetryPolicy, Settings } from './handler-policy.js';
import { TimeChart, type Line } from './time-chart.js';

const OUTCOMES: readonly Line<ActivityPoint>[] = [
  { label: 'Succeeded', color: '--good', value: ({ perSecond }) => perSecond.succeeded },
  { label: 'Retried', color: '--warn', value: ({ perSecond }) => perSecond.retried },
  { label: 'Failed', color: '--bad', value: ({ perSecond }) => perSecond.failed },
  { label: 'Deferred', color: '--info', value: ({ perSecond }) => perSecond.deferred },
  { label: 'Skipped', color: '--neutral', value: ({ perSecond }) => perSecond.skipped },
];
const LATENCY: readonly Line<ActivityPoint>[] = [
  { label: 'Median', color: '--good', value: (point) => point.latency?.p50Ms },
  { label: 'p99', color: '--accent', value: (point) => point.latency?.p99Ms },
];
const BACKLOG: readonly Line<SubscriptionPoint>[] = [
  { label: 'Unacknowledged entries', color: '--accent', value: ({ backlog }) => backlog },
];
const THROUGHPUT: readonly Line<SubscriptionPoint>[] = [
  { label: 'Published', color: '--accent', value: ({ publishedPerSecond }) => publishedPerSecond },
  { label: 'Delivered', color: '--good', value: ({ deliveredPerSecond }) => deliveredPerSecond },
];

export function HandlerPage({ params }: PageProps): JSX.Element {
  const handler = params['name'] ?? '';
  const poll = usePoll<HandlerDetail>('handler', { handler });
  const { data } = poll;
  const isPaused = data?.worker?.health.pausedBy.includes('operator');
  return (
    <>
      <PageHeader
        title={handler}
        subtitle={data && `Subscription ${data.subscriptionName} on ${data.sources.map(shortSource).join(', ')}`}
        back={{ href: href([]), label: 'Overview' }}
        badge={data && <StatusBadge status={data.status} />}
      >
        {isPaused !== undefined && (
          <Action
            label={isPaused ? 'Resume in this worker' : 'Pause in this worker'}
            run={() => post(isPaused ? 'handler/resume' : 'handler/pause', { handler })}
            done={isPaused ? 'Resumed in this worker.' : 'Paused in this worker. Other workers keep running.'}
          />
        )}
      </PageHeader>
      <Loaded poll={poll}>{(detail) => <Sections {...detail} />}</Loaded>
    </>
  );
}

function Sections(detail: HandlerDetail): JSX.Element {
  const { status, brokerError, hasWorker } = detail;
  return (
    <div class="stack">
      {status.cause !== undefined && <Notice tone={TONES[status.level]}>{status.cause}</Notice>}
      {brokerError !== undefined && (
        <Notice tone="bad" title="Cannot read statistics from the broker">
          {brokerError}
        </Notice>
      )}
      <Figures {...detail} />
      <BlockedKeys {...detail} />
      <Charts {...detail} />
      <CoverageNote {...detail} />
      {hasWorker && <RecentFailures {...detail} />}
      <div class="handler-grid">
        <RetryPolicy {...detail} />
        <WaitingRetries {...detail} />
        <Settings {...detail} />
        <Consumers {...detail} />
      </div>
    </div>
  );
}

function Figures({ name, worker, subscription, deadLetters }: HandlerDetail): JSX.Element {
  return (
    <Stats>
      <Stat label="Backlog" value={formatCount(subscription?.backlog)} note={SCOPES.subscription} />
      <Stat
        label="Dead letters"
        value={formatCount(deadLetters)}
        note={SCOPES.subscription}
        href={href(['dead-letters'], { handler: name })}
      />
      {worker === undefined ? (
        <>
          <Stat label="Published" value={formatRate(subscription?.publishedPerSecond)} note={SCOPES.subscription} />
          <Stat label="Delivered" value={formatRate(subscription?.deliveredPerSecond)} note={SCOPES.subscription} />
        </>
      ) : (
        <>
          <Stat label="Runs" value={formatRate(runRate(worker))} note={SCOPES.worker} />
          <Stat label="In progress" value={formatCount(worker.health.running)} note={SCOPES.worker} />
          <Stat label="Succeeded" value={formatCount(worker.totals.succeeded)} note="This worker, since start" />
          <Stat label="Failed permanently" value={formatCount(worker.totals.failed)} note="This worker, since start" />
        </>
      )}
    </Stats>
  );
}

function Charts({ hasWorker, brokerStats, activity, subscriptionHistory, policy }: HandlerDetail): JSX.Element {
  const timed = policy.batch === undefined ? 'time in the handler' : 'including the wait for a batch';
  const shared = { note: 'Whole subscription, while the dashboard is open', points: subscriptionHistory };
  const entries = (value: number | undefined): string => (Number.isInteger(value ?? 0) ? formatCount(value) : '');
  return (
    <div class="handler-grid">
      {hasWorker && (
        <TimeChart title="Outcomes" note={SCOPES.worker} points={activity} lines={OUTCOMES} format={formatRate} />
      )}
      {hasWorker && (
        <TimeChart
          title="Latency"
          note={`This worker, ${timed}`}
          points={activity}
          lines={LATENCY}
          format={formatDuration}
        />
      )}
      {subscriptionHistory.some(({ backlog }) => backlog !== undefined) && (
        <TimeChart title="Backlog" {...shared} lines={BACKLOG} format={entries} />
      )}
      {brokerStats === 'available' && (
        <TimeChart title="Throughput" {...shared} lines={THROUGHPUT} format={formatRate} />
      )}
    </div>
  );
}
