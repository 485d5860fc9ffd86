// How `pulsework status` prints each figure and problem.
import { expect, it } from 'vitest';
import type { Output } from '../../../src/tools/cli/output.js';
import { printStatus } from '../../../src/tools/cli/status-output.js';
import { trendOf } from '../../../src/tools/operations/monitor/backlog-trend.js';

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
  ['has no figures without a worker', {}, '0|-|-|-|-|-|-|-'],
  ['shows no empty retry backlog', { retryBacklog: 0 }, '0|-|-|-|-|-|-|-'],
  ['shows its retry backlog', { retryBacklog: 4 }, '0|-|-|-|-|-|4|-'],
  ['shows the figures of its workers', { figures }, '2|-|-|1,004.3|2.3|12|-|1'],
  [
    'adds the retry backlog to the retries that wait in workers',
    { figures, retryBacklog: 4 },
    '2|-|-|1,004.3|2.3|12|7|1',
  ],
  [
    'calls an unchanged backlog steady',
    { backlog: 1_200, backlogTrend: { change: 0, overMs: 9_000 } },
    '0|1,200|steady|-|-|-|-|-',
  ],
  ['shows a growing backlog', { backlogTrend: { change: 5, overMs: 9_000 } }, '0|-|+5 in 9 s|-|-|-|-|-'],
  [
    'shows a shrinking backlog over at least a second',
    { backlogTrend: { change: -5, overMs: 100 } },
    '0|-|-5 in 1 s|-|-|-|-|-',
  ],
])('the row of a handler %s', (_, row, cells) => {
  expect(printed({ handlers: [{ ...charge, ...row }] })).toEqual([NO_WORKER, 'table', `charge|running|${cells}`]);
});

it.each([
  ['is unknown without a sample', [], undefined],
  ['is unknown with one sample', [{ atMs: 0, backlog: 5 }], undefined],
  ['is unknown if the first sample has no backlog', [{ atMs: -9 }, { atMs: 0, backlog: 5 }], undefined],
  ['is unknown if the last sample has no backlog', [{ atMs: -9, backlog: 5 }, { atMs: 0 }], undefined],
  [
    'is the change between the first and the last sample',
    [
      { atMs: -9, backlog: 5 },
      { atMs: 0, backlog: 2 },
    ],
    { change: -3, overMs: 9 },
  ],
])('the trend of a backlog %s', (_, samples, trend) => {
  expect(trendOf(samples.map((sample) => ({ backlog: undefined, ...sample })))).toEqual(trend);
});

it.each([
  ['shows an empty table', { backlog: { waiting: 0, refused: 0 } }, ['Outbox: 0 waiting; 0 rejected.']],
  [
    'shows the age of the oldest message',
    { backlog: { waiting: 2, refused: 1, oldestAgeMs: 1_500 } },
    ['Outbox: 2 waiting, the oldest for 1.5 s; 1 rejected.'],
  ],
  [
    'says why the table was not read',
    { skipped: 'it is in memory' },
    ['The outbox table was not read: it is in memory'],
  ],
  ['is left out after a read error', { readError: 'no rights', problem: { cause: 'no rights' } }, []],
  ['is left out if only a problem is known', { problem: { cause: 'no relay' } }, []],
])('the line of the outbox %s', (_, outbox, lines) => {
  expect(printed({ outbox })).toEqual([NO_WORKER, ...lines]);
});

it.each([
  ['without a target has no command', { title: 'Cannot read the broker' }, ['Cannot read the broker: why']],
  [
    'of workflows has the command that lists them',
    { title: 'pay: 1 stuck workflow', target: { view: 'workflows', workflow: 'pay', status: 'stuck' } },
    ['pay: 1 stuck workflow. why', '  pulsework workflows list pay --status stuck'],
  ],
  [
    'of dead letters has the command that lists them',
    { title: 'Dead letters', target: { view: 'dead-letters' } },
    ['Dead letters: why', '  pulsework dead-letters list'],
  ],
  [
    'of workers has no command',
    { title: 'A worker is missing', target: { view: 'workers' } },
    ['A worker is missing: why'],
  ],
])('a problem %s', (_, problem, lines) => {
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
  ['shows the count and the oldest age', { count: 1_200, oldestMs: 61_900 }, '1,200|1 min 1 s'],
  ['marks an upper bound', { count: 5, isUpperBound: true }, 'up to 5|-'],
  ['shows a pause in place of the age', { count: 5, oldestMs: 1_000, isPaused: true }, '5|paused'],
  ['shows a long wait without a count', { count: 0, oldestMs: 60_000 }, '-|1 min'],
])('the row of a wait %s', (_, row, cells) => {
  expect(printed({ waiting: [{ label: 'charge', reason: 'handler', ...row }] })).toEqual([
    NO_WORKER,
    'table',
    `charge|the handler|${cells}`,
  ]);
});

it('says that a producer batch counts as one message if a backlog waits', () => {
  const waiting = [{ label: 'charge', reason: 'handler', count: 10 }];
  const note = 'The broker counts a producer batch as one message.';

  expect(printed({ handlers: [{ ...charge, backlog: 10 }], waiting })).toContain(note);
  expect(printed({ handlers: [{ ...charge, backlog: 0 }] })).not.toContain(note);
});
