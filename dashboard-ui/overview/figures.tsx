// Figures and labels that the overview and the handler view share.
import type { JSX } from 'preact';
import type { StatsAvailability, HandlerStatus, WorkerFigures } from '../../src/tools/operations/monitor/types.js';
import { shortTopic } from '../frame/format.js';
import { Badge, Notice } from '../frame/layout.js';

export const SCOPES = {
  worker: 'This worker',
  workers: 'All workers',
  subscription: 'Whole subscription',
  application: 'Whole application',
};
export const TONES = { error: 'bad', warning: 'warn', ok: 'good', unknown: 'neutral' } as const;

/** A topic or a pattern, without its namespace. */
export function shortSource(source: string): string {
  return source.startsWith('/') ? source.replace(/^.*\\\//, '/') : shortTopic(source);
}

type Rates = { readonly perSecond: WorkerFigures['perSecond'] | undefined } | undefined;

export function runRate(worker: Rates): number | undefined {
  return worker?.perSecond && Object.values(worker.perSecond).reduce((total, each) => total + each, 0);
}

export function failureRate(worker: Rates): number | undefined {
  return worker?.perSecond && worker.perSecond.retried + worker.perSecond.failed;
}

export function hasProblem({ status }: { readonly status: HandlerStatus }): boolean {
  return status.level === 'error' || status.level === 'warning';
}

export function StatusBadge({ status }: { readonly status: HandlerStatus }): JSX.Element {
  return <Badge tone={TONES[status.level]}>{status.label}</Badge>;
}

/** Says which figures are missing, and how to get them. */
export function CoverageNote({ hasWorker, workerScope, brokerStats }: StatsAvailability): JSX.Element | null {
  if (hasWorker && brokerStats === 'available') return null;
  return (
    <Notice tone="neutral">
      {brokerStats === 'no-admin-url' && (
        <p>
          The {(!hasWorker || workerScope === 'workers') && 'backlog, '}rates and consumers of a whole subscription come
          from Pulsar's admin API. To see them on a cluster, set <code>PULSAR_ADMIN_URL</code> or the transport's{' '}
          <code>adminUrl</code>. The broker of <code>pulsework dev</code> has no admin API.
        </p>
      )}
      {brokerStats === 'unsupported' && (
        <p>
          This transport cannot read the statistics of a whole subscription. To see them, run{' '}
          <code>pulsework dashboard</code> with <code>PULSAR_ADMIN_URL</code>.
        </p>
      )}
      {!hasWorker && (
        <p>
          No worker runs in this process. For outcomes, latency, blocked keys, and pause and resume, add{' '}
          <code>status: true</code> to the config.
        </p>
      )}
    </Notice>
  );
}
