// The counts, waits and warnings that the dashboard shows for each type of workflow.
import { poison } from 'pulsework';
import { expect, it } from 'vitest';
import type { Overview } from '../../../src/tools/operations/monitor/types.js';
import type { StatusCount } from '../../../src/tools/operations/workflows/match-counts.js';
import { callApi } from '../../support/dashboard-api.js';
import { openShop, type Shop } from '../../support/workflow/dashboard-shop.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { queueingWorkflows } from '../../support/workflow/queueing-service.js';

const refund = define('refund', async (flow) => {
  await flow.signal('approved');
  await flow.step('pay', () => poison('no funds'));
});
const trip = define('trip', (flow) => flow.child('approval', 'booked', { id: 'booking' }));

const waitsForSignal = ({ workflows }: Shop, name: string, id: string) =>
  expect
    .poll(async () => (await workflows.describe(name, id))?.waits, { interval: 5 })
    .toMatchObject([{ command: 'signal' }]);

it('the counts and waits of one type leave out the other types', async (context) => {
  const shop = await openShop(context, { definitions: queueingWorkflows().workflows.definitions });
  const { board, workflows } = shop;
  await workflows.start('approval', { id: 'a', input: 'yes' });
  for (const id of ['a', 'b', 'c']) await workflows.start('scan', { id, input: null });
  for (const name of ['approval', 'scan']) await waitsForSignal(shop, name, 'a');
  const unfinished = async (query: string) =>
    (await callApi<StatusCount[]>(board, `workflows/counts${query}`)).body
      .slice(0, 2)
      .map(({ status, count, queued }) => [status, count, queued]);
  const running = (count: number, queued?: number) => [
    ['running', count, queued],
    ['blocked', 0, undefined],
  ];

  await expect.poll(() => unfinished('')).toEqual(running(4, 2));
  expect(await unfinished('?name=approval')).toEqual(running(1));
  const { waiting } = (await callApi<Overview>(board, 'overview')).body;
  expect(waiting.map(({ name, count, reason }) => `${name}: ${count} ${reason}`)).toEqual([
    'approval: 1 event',
    'scan: 2 limit',
    'scan: 1 event',
  ]);
});

it('the overview blames only the type that has failed, and a warning names the kind of rerun', async (context) => {
  const { board, workflows } = await openShop(context, { definitions: [refund] });
  const handle = await workflows.start('refund', { id: 'a', input: null });
  await handle.signal('approved', true);
  await expect(handle.result()).rejects.toThrow('no funds');
  const repeats = async (query: string) => (await callApi(board, `workflows/repeats?name=refund&id=a&${query}`)).body;

  expect((await callApi<Overview>(board, 'overview')).body.attention).toMatchObject([
    { title: 'refund: 1 failed workflow', cause: expect.stringContaining('no funds') },
  ]);
  expect(await repeats('action=retry')).toEqual({});
  for (const action of ['retry', 'fork']) {
    expect(await repeats(`action=${action}&from=approved`)).toMatchObject({
      warning: expect.stringContaining(`The ${action} would wait again for`),
    });
  }
  expect((await callApi(board, 'workflows/related?name=refund&id=a')).body).toEqual({ moreChildren: 0 });
});

it.for([
  ['ends the child if the field "children" is a true boolean', true, true],
  ['ends the child if that field is the string "true"', 'true', true],
  ['ends the child if that field is a ticked checkbox', 'on', true],
  ['leaves the child running if that field is false', false, false],
])('a termination %s, and logs the choice', async ([, children, isOn], context) => {
  const shop = await openShop(context, { definitions: [trip] });
  await shop.workflows.start('trip', { id: 'a', input: null });
  await waitsForSignal(shop, 'approval', 'booking');

  await callApi(shop.board, 'workflows/terminate', { name: 'trip', id: 'a', children });

  expect((await shop.workflows.describe('approval', 'booking'))?.status === 'terminated').toBe(isOn);
  expect(shop.logs.some((line) => line.includes('"children":'))).toBe(isOn);
});

it('a waiting workflow has no failing step, and shows a pause of its own', async (context) => {
  const shop = await openShop(context);
  const target = { name: 'approval', id: 'a' };
  await shop.workflows.start('approval', { id: 'a', input: 'yes' });
  await waitsForSignal(shop, 'approval', 'a');
  const view = async () => (await callApi(shop.board, 'workflows/show?name=approval&id=a')).body;

  expect(await view()).not.toHaveProperty('hasFailingStep');
  await callApi(shop.board, 'workflows/pause', target);
  await expect.poll(view, { interval: 5 }).toMatchObject({ isPaused: true });
});
