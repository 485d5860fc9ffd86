// How `Handlers.status()` counts the waiting messages from a worker's backlog and its running entries.
import { expect, it } from 'vitest';
import { buildHandlerOverview } from '../../../../../src/tools/operations/workers/handler-overview.js';
import type { HandlerRow } from '../../../../../src/tools/operations/workers/status-summary.js';
import type { WorkerReport } from '../../../../../src/handlers/status/report-types.js';
import { NO_FAILURE_LISTS, handlerReport, workerFigures } from '../../../../support/fixtures/status-figures.js';

it.each([
  { entries: 10, runningEntries: 2, running: 16, waiting: 8 },
  { entries: 20, runningEntries: 16, running: 16, waiting: 4 },
  { entries: 0, runningEntries: 16, running: 16, waiting: 0 },
])('counts $waiting waiting if $runningEntries of $entries entries run', (each) => {
  const { entries, runningEntries, running, waiting } = each;
  const figures = workerFigures({ running });
  const report: WorkerReport = {
    id: 'worker-1',
    host: 'host',
    processId: 1,
    version: undefined,
    pulseworkVersion: '1.9.0',
    startedMs: 0,
    state: 'running',
    controlError: undefined,
    handlers: [handlerReport({ health: figures.health, runningEntries, backlogs: [{ ageMs: 0, entries }] })],
    stalls: [],
    outbox: undefined,
    confirmations: [],
  };
  const row: HandlerRow = {
    handler: 'charge',
    subscription: 'billing',
    ...NO_FAILURE_LISTS,
    status: { level: 'ok', label: 'Running', scope: 'workers' },
    pause: undefined,
    figures,
  };

  const overview = buildHandlerOverview({
    row,
    plan: undefined,
    workers: [{ report, reportedMs: 0, isMissing: false }],
    retryLetters: { value: 0 },
    subscriptions: new Map(),
    brokerError: undefined,
    deadLetters: {},
    workflows: {},
  });

  expect(overview).toMatchObject({ waiting, running });
});
