// What the record of one run says about its children, its forks and its next run.
import { describe, expect, it } from 'vitest';
import { isChosenChildId, workflowKeyString } from '../../../../../src/workflow/events/workflow-ids.js';
import { toCancellationExcerpt } from '../../../../../src/workflow/storage/runs/cancellation-excerpt.js';
import { outlivesRun } from '../../../../../src/workflow/storage/events/inbox-item.js';
import {
  childrenLeftBy,
  createLeftChildrenEvents,
  decodeLeftChildren,
  uncompletedChildren,
} from '../../../../../src/workflow/storage/events/left-children.js';
import { builtRun, completed, failed, issued, signalEvent } from '../../../../support/workflow/built-runs.js';
import { memoryRecords } from '../../../../support/workflow/memory-records.js';

const child = (at: number, id: string, fields = {}) => issued(at, 'child', 'part', { child: id, ...fields });
const FAMILY = [
  child(0, 'done'),
  completed(0),
  child(1, 'failed'),
  failed(1),
  child(2, 'open'),
  child(3, 'detached', { awaits: 'start' }),
  issued(4, 'step', 'pack'),
];

it('the uncompleted children are those that have failed or have no result', () => {
  expect(uncompletedChildren(FAMILY).map(({ key, hasFailed, isDetached }) => [key.id, hasFailed, isDetached])).toEqual([
    ['failed', true, false],
    ['open', false, false],
    ['detached', false, true],
  ]);
});

it.each([
  ['waits for the failed and open children of a cancelled run', 'cancelled', ['failed', 'open']],
  ['waits for no child of a terminated run', 'terminated', []],
] as const)('the next run %s', (_, status, ids) => {
  const run = builtRun(status, FAMILY);

  expect(childrenLeftBy(run).children.map(({ key }) => key.id)).toEqual(ids);
  expect(createLeftChildrenEvents(run)).toHaveLength(Math.min(1, ids.length));
});

describe('a run that waits for the children of an earlier run', () => {
  const events = createLeftChildrenEvents(builtRun('cancelled', [child(0, 'open')], [], { endedMs: 7 }));
  const run = builtRun('cancelled', [], [signalEvent('first'), ...events]);

  it('passes them on when it ends', () => {
    expect(createLeftChildrenEvents(run).map(decodeLeftChildren)).toEqual(events.map(decodeLeftChildren));
  });

  it('tells them when they were left', () => {
    expect([...toCancellationExcerpt(run).leftMsByChild]).toEqual([
      [workflowKeyString({ name: 'part', id: 'open' }), 7],
    ]);
  });
});

it('a child learns when its parent was cancelled, and whether it is detached', () => {
  const run = builtRun('running', [{ kind: 'cancelled', atMs: 5 }, ...FAMILY]);

  expect(toCancellationExcerpt(run)).toMatchObject({ cancelledMs: 5, detachedCommands: new Set([3]) });
  expect(toCancellationExcerpt(builtRun('running', FAMILY)).cancelledMs).toBe(-Infinity);
});

it('the end of a run keeps only the events that a retry or the next run needs', () => {
  const kept = ['update', 'start', 'cancel', 'terminate', 'timeout-extension', 'left-children'] as const;
  const kinds = [...kept, 'signal', 'permit', 'barrier', 'child-ended', 'step-done', 'resume', 'pause'] as const;

  expect(kinds.filter((kind) => outlivesRun({ kind }))).toEqual(kept);
});

it.each([
  ['exists', ['own'], 'running'],
  ['was created after a failed call', ['lost', 'own'], 'running'],
  ['exists, although a later call has failed', ['own', 'lost'], 'running'],
  ['has lost its id to another workflow', ['lost'], 'gone'],
])('a fork that %s is listed once', async (_, startIds, status) => {
  const { records, store } = await memoryRecords();
  const { record } = builtRun('failed');
  await store.start({ name: 'job', id: 'b' }, { version: 1, seed: 's', attributes: {}, startId: 'own' }, 0);
  for (const startId of startIds) await records.forkLinks.add(record, { id: 'b', startId });
  await records.forkLinks.add(record, { id: 'deleted', startId: 'old' });

  expect(await records.forkLinks.list(record)).toEqual([
    { id: 'b', status },
    { id: 'deleted', status: 'gone' },
  ]);
});

it.each([
  ['order/a/1/0', false],
  ['invoice/2026/12/30', true],
  ['order/a', true],
])('the child id %s of an "order" counts as chosen by the code: %s', (id, isChosen) => {
  expect(isChosenChildId(id, 'order')).toBe(isChosen);
});
