// The handler view: status, figures, charts and controls of one handler.
import type { JSX } from 'preact';
import type { HandlerDetail, SubscriptionSample } from '../../src/tools/operations/monitor/types.js';
import type { ActivityPoint } from '../../src/handlers/status/handler-activity.js';
import { formatCount, formatDuration, formatRate, formatTime, plural } from '../frame/format.js';
import { Loaded, Notice, PageHeader, Stat, Stats } from '../frame/layout.js';
import { href, type PageProps } from '../frame/router.js';
import { usePoll } from '../frame/use-poll.js';
import { CoverageNote, SCOPES, StatusBadge, TONES, runRate, shortSource } from './figures.js';
import { PauseButton } from './handler-controls.js';
import { BlockedKeys, Consumers, RecentFailures, WaitingRetries } from './handler-lists.js';
import { RetryPolicy, Settings } from './handler-policy.js';
import { TimeChart, type Line } from './time-chart.js';
import { useHandlerLabel } from '../frame/handler-name.js';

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
const BACKLOG: readonly Line<SubscriptionSample>[] = [
  { label: 'Unacknowledged entries', color: '--accent', value: ({ backlog }) => backlog },
];
const THROUGHPUT: readonly Line<SubscriptionSample>[] = [
  { label: 'Published', color: '--accent', value: ({ publishedPerSecond }) => publishedPerSecond },
  { label: 'Delivered', color: '--good', value: ({ deliveredPerSecond }) => deliveredPerSecond },
];

export function HandlerPage({ params }: PageProps): JSX.Element {
  const handler = params['name'] ?? '';
  const poll = usePoll<HandlerDetail>('handler', { handler });
  const { data } = poll;
  return (
    <>
      <PageHeader
        title={useHandlerLabel()(handler)}
        subtitle={
          data &&
          `${data.isBroadcast === true ? 'Broadcast' : 'Subscription'} ${data.subscriptionName} on ${data.sources.map(shortSource).join(', ')}${data.label === handler ? '' : `. Commands call it ${handler}`}`
        }
        back={{ href: href([]), label: 'Overview' }}
        badge={data && <StatusBadge status={data.status} />}
      >
        {data && <PauseButton {...data} />}
      </PageHeader>
      <Loaded poll={poll}>{(detail) => <Sections {...detail} />}</Loaded>
    </>
  );
}

function Sections(detail: HandlerDetail): JSX.Element {
  const { status, pause, brokerError, hasWorker } = detail;
  return (
    <div class="stack">
      {pause !== undefined && (
        <Notice tone="warn" title={`Paused on all workers since ${formatTime(pause.atMs)}`}>
          {status.label === 'Paused' ? status.cause : pause.reason}
        </Notice>
      )}
      {status.cause !== undefined && (pause === undefined || status.label !== 'Paused') && (
        <Notice tone={TONES[status.level]}>{status.cause}</Notice>
      )}
      {brokerError !== undefined && (
        <Notice tone="bad" title="Cannot read statistics from the broker">
          {brokerError}
        </Notice>
      )}
      {detail.fullBufferCause !== undefined && (
        <Notice tone="warn" title="The buffer is full">
          {detail.fullBufferCause}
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

function Figures({ name, worker, workerScope, subscription, deadLetters }: HandlerDetail): JSX.Element {
  const scope = workerScope === 'workers' && worker ? plural(worker.workers, 'worker') : SCOPES.worker;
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
          <Stat label="Runs" value={formatRate(runRate(worker))} note={scope} />
          <Stat label="In progress" value={formatCount(worker.health.running)} note={scope} />
          <Stat label="Succeeded" value={formatCount(worker.totals.succeeded)} note={`${scope}, since start`} />
          <Stat label="Failed permanently" value={formatCount(worker.totals.failed)} note={`${scope}, since start`} />
        </>
      )}
    </Stats>
  );
}

function Charts(detail: HandlerDetail): JSX.Element {
  const { hasWorker, workerScope, brokerStats, activity, subscriptionHistory, policy } = detail;
  const timed = policy.batch === undefined ? 'time in the handler' : 'including the wait for a batch';
  const shared = { note: 'Whole subscription, while the dashboard is open', points: subscriptionHistory };
  const entries = (value: number | undefined): string => (Number.isInteger(value ?? 0) ? formatCount(value) : '');
  return (
    <div class="handler-grid">
      {hasWorker && (
        <TimeChart title="Outcomes" note={SCOPES[workerScope]} points={activity} lines={OUTCOMES} format={formatRate} />
      )}
      {hasWorker && (
        <TimeChart
          title="Latency"
          note={`${SCOPES[workerScope]}, ${timed}`}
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
