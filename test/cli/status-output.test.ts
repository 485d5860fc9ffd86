// How `pulsework status` prints each figure and problem.
import { expect, it } from 'vitest';
import type { Output } from '../../src/cli/output.js';
import { printStatus } from '../../src/cli/status-output.js';
import { trendOf } from '../../src/operations/monitor/backlog-trend.js';

function printed(result: object): string[] {
  const lines: string[] = [];
  const out: Pick<Output, 'printLine' | 'printTable'> = {
    printLine: (line?: string) => void lines.push(line ?? ''),
    printTable: (_, rows) => void lines.push('table', ...rows.map((row) => row.map((cell) => cell ?? '-').join('|'))),
  };
  printStatus(out as Output, { workers: [], handlers: [], waiting: [], problems: [], ...result } as never);
  return lines.filter((line) => line !== '');
}

const NO_WORKER = 'No worker has reported in the last 5 minutes.';
const perSecond = { succeeded: 1_000, skipped: 1, deferred: 1, retried: 2, failed: 0.25 };
const figures = { workers: 2, perSecond, latency: { p99Ms: 12 }, waitingRetries: 3, blockedKeys: 1 };
const charge = {
  handler: 'charge',
  subscription: 'billing',
  status: { label: 'Running' },
  blockedKeys: { total: 0, rows: [] },
};
const paused = { ...charge, pause: { atMs: 0, reason: 'incident' } };
const PAUSED_LINE = '  paused at 1970-01-01T00:00:00Z: incident';

it('prints a worker, and no table without handlers', () => {
  const worker = { id: 'w1', state: 'running', version: '2', pulseworkVersion: '1', startedMs: 0, reportedMs: 1_500 };

  expect(printed({})).toEqual([NO_WORKER]);
  expect(printed({ workers: [worker] })).toEqual([
    'table',
    'w1|running|2|1|1970-01-01T00:00:00Z|1970-01-01T00:00:01Z|-',
  ]);
});

it.each([
  [{}, '0|-|-|-|-|-|-|-'],
  [{ retryBacklog: 0 }, '0|-|-|-|-|-|-|-'],
  [{ retryBacklog: 4 }, '0|-|-|-|-|-|4|-'],
  [{ figures }, '2|-|-|1,004.3|2.3|12|-|1'],
  [{ figures, retryBacklog: 4 }, '2|-|-|1,004.3|2.3|12|7|1'],
  [{ backlog: 1_200, backlogTrend: { change: 0, overMs: 9_000 } }, '0|1,200|steady|-|-|-|-|-'],
  [{ backlogTrend: { change: 5, overMs: 9_000 } }, '0|-|+5 in 9 s|-|-|-|-|-'],
  [{ backlogTrend: { change: -5, overMs: 100 } }, '0|-|-5 in 1 s|-|-|-|-|-'],
])('prints the handler %j as %s', (row, cells) => {
  expect(printed({ handlers: [{ ...charge, ...row }] })).toEqual([NO_WORKER, 'table', `charge|running|${cells}`]);
});

it.each([
  [[], undefined],
  [[{ atMs: 0, backlog: 5 }], undefined],
  [[{ atMs: -9 }, { atMs: 0, backlog: 5 }], undefined],
  [[{ atMs: -9, backlog: 5 }, { atMs: 0 }], undefined],
  [
    [
      { atMs: -9, backlog: 5 },
      { atMs: 0, backlog: 2 },
    ],
    { change: -3, overMs: 9 },
  ],
])('the trend of the samples %j is %j', (samples, trend) => {
  expect(trendOf(samples as never)).toEqual(trend);
});

it.each([
  [{ backlog: { waiting: 0, refused: 0 } }, ['Outbox: 0 waiting; 0 rejected.']],
  [
    { backlog: { waiting: 2, refused: 1, oldestAgeMs: 1_500 } },
    ['Outbox: 2 waiting, the oldest for 1.5 s; 1 rejected.'],
  ],
  [{ skipped: 'it is in memory' }, ['The outbox table was not read: it is in memory']],
  [{ readError: 'no rights', problem: { cause: 'no rights' } }, []],
  [{ problem: { cause: 'no relay' } }, []],
])('prints the outbox %j', (outbox, lines) => {
  expect(printed({ outbox })).toEqual([NO_WORKER, ...lines]);
});

it.each([
  [{ title: 'Cannot read the broker' }, ['Cannot read the broker: why']],
  [
    { title: 'pay: 1 stuck workflow', target: { view: 'workflows', workflow: 'pay', status: 'stuck' } },
    ['pay: 1 stuck workflow. why', '  pulsework workflows list pay --status stuck'],
  ],
  [{ title: 'Dead letters', target: { view: 'dead-letters' } }, ['Dead letters: why', '  pulsework dead-letters list']],
  [{ title: 'A worker is missing', target: { view: 'workers' } }, ['A worker is missing: why']],
])('prints the problem %j with its command', (problem, lines) => {
  expect(printed({ handlers: [charge], problems: [{ id: 'other', cause: 'why', ...problem }] }).slice(3)).toEqual(
    lines,
  );
});

it.each([
  ['handler charge', ['Paused: why', PAUSED_LINE]],
  ['stall', ['Paused: why', 'charge:', PAUSED_LINE]],
])('prints a pause once if the problem has the id "%s"', (id, lines) => {
  expect(printed({ handlers: [paused], problems: [{ id, title: 'Paused', cause: 'why' }] }).slice(3)).toEqual(lines);
});

it.each([
  [{ ...paused, consumerCheck: { state: 'skipped' } }, [PAUSED_LINE]],
  [
    { ...paused, consumerCheck: { state: 'checked', silentConsumers: ['old'] } },
    [PAUSED_LINE, '  the consumer old reports no status, so it is not paused'],
  ],
  [
    { ...charge, blockedKeys: { total: 3, rows: [{ key: 'k', messageId: '1:2', worker: 'w1', reason: 'declined' }] } },
    ['  key k is blocked by message 1:2 on w1: declined', '  and 2 more'],
  ],
])('prints the details of a handler that does not run', (handler, lines) => {
  expect(printed({ handlers: [handler] }).slice(3)).toEqual(['charge:', ...lines]);
});

it.each([
  [{ count: 1_200, oldestMs: 61_900 }, '1,200|1 min 1 s'],
  [{ count: 5, isUpperBound: true }, 'up to 5|-'],
  [{ count: 5, oldestMs: 1_000, isPaused: true }, '5|paused'],
  [{ count: 0, oldestMs: 60_000 }, '-|1 min'],
])('prints the wait %j as %s', (row, cells) => {
  expect(printed({ waiting: [{ label: 'charge', reason: 'handler', ...row }] })).toEqual([
    NO_WORKER,
    'table',
    `charge|the handler|${cells}`,
  ]);
});
