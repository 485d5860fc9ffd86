// The figures of all handlers, with the columns grouped by scope.
import type { ComponentChildren, JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { HandlerSummary, Overview } from '../../src/tools/operations/monitor/types.js';
import { formatCount, formatDuration, formatRate } from '../frame/format.js';
import { Card } from '../frame/layout.js';
import { href } from '../frame/router.js';
import { SCOPES, StatusBadge, failureRate, hasProblem, runRate } from './figures.js';

const FIRST_ROWS = 10;

type Columns = Readonly<Record<string, (handler: HandlerSummary) => ComponentChildren>>;

const BACKLOGS: Columns = {
  Backlog: ({ subscription }) => formatCount(subscription?.backlog),
  'Dead letters': ({ name, deadLetters }) =>
    deadLetters ? (
      <a href={href(['dead-letters'], { handler: name })}>{formatCount(deadLetters)}</a>
    ) : (
      formatCount(deadLetters)
    ),
};
const BROKER_STATS: Columns = {
  Published: ({ subscription }) => formatRate(subscription?.publishedPerSecond),
  Delivered: ({ subscription }) => formatRate(subscription?.deliveredPerSecond),
  Consumers: ({ subscription }) => formatCount(subscription?.consumers?.length),
};
const WORKER_COUNT: Columns = { Workers: ({ worker }) => formatCount(worker?.workers ?? 0) };
const WORKER: Columns = {
  Runs: ({ worker }) => formatRate(runRate(worker)),
  Failures: ({ worker }) => formatRate(failureRate(worker)),
  'p99 latency': ({ worker }) => formatDuration(worker?.latency?.p99Ms),
};

export function HandlerTable({ overview }: { readonly overview: Overview }): JSX.Element {
  const shared = Object.entries({ ...BACKLOGS, ...(overview.brokerStats === 'available' && BROKER_STATS) });
  const local = overview.hasWorker
    ? Object.entries({ ...(overview.workerScope === 'workers' && WORKER_COUNT), ...WORKER })
    : [];
  const columns = [shared, local].flatMap((group) =>
    group.map(([header, cell], i) => ({ header, cell, style: i === 0 ? 'numeric group-start' : 'numeric' })),
  );
  const [showsAll, setShowsAll] = useState(false);
  const { handlers } = overview;
  // The server sorts the handlers with a problem first, and none of them is hidden.
  const firstRows = Math.max(FIRST_ROWS, handlers.filter(hasProblem).length);
  const toggle = handlers.length > firstRows && (
    <button type="button" aria-expanded={showsAll} onClick={() => setShowsAll(!showsAll)}>
      {showsAll ? 'Show fewer handlers' : `Show all ${handlers.length} handlers`}
    </button>
  );
  return (
    <Card title="Handlers" actions={toggle} flush>
      <div class="table-scroll handler-table">
        <table class="table" aria-label="Handlers">
          <thead>
            <tr>
              <th rowSpan={2}>Handler</th>
              <th rowSpan={2}>Status</th>
              <th colSpan={shared.length} class="group-start">
                {SCOPES.subscription}
              </th>
              {local.length > 0 && (
                <th colSpan={local.length} class="group-start">
                  {SCOPES[overview.workerScope]}
                </th>
              )}
            </tr>
            <tr>
              {columns.map(({ header, style }) => (
                <th key={header} class={style}>
                  {header}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {handlers.slice(0, showsAll ? undefined : firstRows).map((handler) => (
              <tr key={handler.name}>
                <td>
                  <a href={href(['handlers', handler.name])}>{handler.label}</a>
                </td>
                <td>
                  <StatusBadge status={handler.status} />
                </td>
                {columns.map(({ header, cell, style }) => (
                  <td key={header} class={style}>
                    {cell(handler)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </Card>
  );
}
