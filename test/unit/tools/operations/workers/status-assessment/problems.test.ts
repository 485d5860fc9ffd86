// How `pulsework status` and the dashboard word waits and problems at the edges of their rules.
import { describe, expect, it } from 'vitest';
import { minutes, seconds } from '../../../../../../src/index.js';
import { buildAttentionItems, buildFullBufferItems } from '../../../../../../src/tools/operations/monitor/attention.js';
import { computeHandlerStatus } from '../../../../../../src/tools/operations/monitor/handler-status.js';
import type { WaitRow } from '../../../../../../src/tools/operations/monitor/types.js';
import {
  buildHandlerWaits,
  computeStatusWithWaits,
  formatWait,
} from '../../../../../../src/tools/operations/monitor/waiting.js';
import { distinctNameOf } from '../../../../../../src/tools/operations/workers/status-assessment.js';
import type { AffectedWorkflows } from '../../../../../../src/ports/affected-workflows.js';
import type { StallHealth } from '../../../../../../src/ports/runtime-view.js';
import {
  statusInputs,
  workerFigures,
  workflowStall,
  workflowWait,
} from '../../../../../support/fixtures/status-figures.js';

describe('a handler', () => {
  const waits = 'Messages wait up to 1 min for the handler.';
  const busy = { oldestWaitMs: minutes(1), running: 2, oldestRunMs: seconds(40) };

  it.each([
    ['has no problem while messages wait under a minute', workerFigures({ oldestWaitMs: minutes(1) - 1 }), undefined],
    ['reports a wait of a minute', workerFigures({ oldestWaitMs: minutes(1) }), waits],
    [
      'explains a wait by its oldest run',
      workerFigures(busy),
      `${waits} It runs 2 at a time, and a run takes at least 40 s.`,
    ],
    [
      'explains a wait by its median latency, if that is known',
      workerFigures(busy, { latency: { p50Ms: 2_000, p99Ms: 3_000, maxMs: 4_000 } }),
      `${waits} It runs 2 at a time, and a run takes about 2 s.`,
    ],
    [
      'rounds a latency of seconds to a tenth',
      workerFigures(busy, { latency: { p50Ms: 8_086, p99Ms: 9_000, maxMs: 9_000 } }),
      `${waits} It runs 2 at a time, and a run takes about 8.1 s.`,
    ],
    [
      'rounds a latency of over a minute to a second',
      workerFigures(busy, { latency: { p50Ms: 68_086, p99Ms: 90_000, maxMs: 90_000 } }),
      `${waits} It runs 2 at a time, and a run takes about 1 min 8 s.`,
    ],
    [
      'rounds the age of its oldest run down',
      workerFigures({ ...busy, oldestRunMs: 8_986 }),
      `${waits} It runs 2 at a time, and a run takes at least 8 s.`,
    ],
  ])('%s', (_, worker, cause) => {
    expect(computeStatusWithWaits(statusInputs({ worker })).cause).toBe(cause);
  });

  it.each([
    ['Falling behind', 'grows by 50 in each half', [0, 50, 100]],
    ['Running', 'grows by less in the first half', [0, 49, 1_000]],
    ['Running', 'grows by less in the second half', [0, 1_000, 1_049]],
    ['Running', 'is unknown in the middle', [0, undefined, 1_000]],
    ['Running', 'is unknown at the end', [0, 1_000, undefined]],
  ])('is "%s" if its backlog %s of 30 s', (label, _, backlogs) => {
    const history = backlogs.map((backlog, index) => ({ atMs: seconds(15 * index), backlog }));

    expect(computeHandlerStatus(statusInputs({ history })).label).toBe(label);
  });

  const pause = { handler: 'a', subscription: 'a', id: 'pause', atMs: 0, reason: undefined };

  it.each([
    [
      'has no row for a short wait without a known backlog',
      { worker: workerFigures({ oldestWaitMs: minutes(1) - 1 }) },
      [],
    ],
    [
      'has a row for a long wait without a known backlog',
      { worker: workerFigures({ oldestWaitMs: minutes(1) }) },
      [{ oldestMs: 60_000 }],
    ],
    [
      'has no age for a backlog of which the workers have timed no message',
      { worker: workerFigures({ oldestWaitMs: 0, running: 0 }), backlog: 3 },
      [{ count: 3, oldestMs: undefined }],
    ],
    [
      'does not give its blocked messages the age of the healthy ones',
      { worker: workerFigures({ oldestWaitMs: 4, running: 1, blocked: 3 }), backlog: 4 },
      [{ count: 4, oldestMs: undefined }],
    ],
    [
      'has a row for its backlog if it is paused and has no worker',
      { pause, backlog: 3 },
      [{ count: 3, isPaused: true }],
    ],
  ])('%s', (_, facts, rows) => {
    const unknown = { worker: undefined, pause: undefined, subscription: undefined, backlog: undefined };

    expect(buildHandlerWaits({ name: 'a', label: 'a', ...unknown, ...facts })).toMatchObject(rows);
  });

  it.each([
    ['unacknowledged', 'At the limit on unacknowledged messages, a worker stops'],
    ['maxHeld', 'At "maxHeld", a worker stops'],
  ] as const)('whose buffer is full names the limit %s', (limit, text) => {
    const worker = workerFigures({}, { fullBuffer: { limit, keys: [] } });
    const handler = { name: 'a', label: 'a', worker, status: computeHandlerStatus(statusInputs({ worker })) };

    expect(buildFullBufferItems(handler, 'workers')).toMatchObject([{ cause: expect.stringContaining(text) }]);
  });

  it.each([
    ['charge (eu)', 'the same name and subscription', { handler: 'charge', subscription: 'billing' }],
    ['charge', 'another subscription', { handler: 'charge', subscription: 'audit' }],
    ['charge', 'another name', { handler: 'refund', subscription: 'billing' }],
  ])('is called "%s" if a handler on another topic has %s', (name, _, other) => {
    const own = { handler: 'charge', subscription: 'billing', sources: ['eu'] };

    expect(distinctNameOf(own, [own, { ...other, sources: ['us'] }])).toBe(name);
  });
});

it.each([
  [999, '0 s'],
  [1_000, '1 s'],
  [1_999, '1 s'],
])('a wait of %i ms is shown as %s', (ms, text) => {
  expect(formatWait(ms)).toBe(text);
});

describe('the problems of workflows', () => {
  const stall = (problem: AffectedWorkflows['problem'], count = 0) =>
    workflowStall({ name: 'pay', problem, idHashes: Array.from({ length: count }, (_, index) => String(index)) });
  const due = (oldestMs: number) => workflowWait('pay', 'worker', 1, oldestMs);

  it.each<[string, StallHealth[], WaitRow[], string[]]>([
    ['one failing step', [stall('failing', 1)], [], ['pay: 1 workflow with a failing step. why']],
    ['99 failing steps', [stall('failing', 99)], [], ['pay: 99 workflows with a failing step. For example: why']],
    [
      'as many as a worker reports',
      [stall('hanging', 100)],
      [],
      ['pay: at least 100 workflows with a hanging step. For example: why'],
    ],
    ['a queue of unknown length', [stall('queue')], [], ['pay: queued workflows. why']],
    [
      'a queue beside other waits',
      [stall('queue')],
      [workflowWait('ship', 'limit', 9), workflowWait('pay', 'event', 8), workflowWait('pay', 'limit', 7)],
      ['pay: 7 queued workflows. why'],
    ],
    ['a stall that names no workflows', [workflowStall()], [], ['Workflows are not making progress. why']],
    ['a short wait for a worker', [], [due(minutes(1) - 1)], []],
    ['a minute of it', [], [due(minutes(1))], [expect.stringMatching(/^pay: 1 workflow waits for a worker\. /)]],
  ])('describe %s', (_, stalls, workflowWaits, lines) => {
    const items = buildAttentionItems({
      stalls,
      workflowWaits,
      handlers: [],
      tables: [],
      workers: [],
      workerScope: 'workers',
      deadLetters: {},
      workflows: {},
      outbox: undefined,
      connectionError: undefined,
      statusReadError: undefined,
      brokerError: undefined,
      deadLetterCauseOf: () => undefined,
      redactText: String,
    });

    expect(items.map(({ title, cause }) => `${title}. ${cause}`)).toEqual(lines);
  });
});
