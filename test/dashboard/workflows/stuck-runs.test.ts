// The answers that the dashboard offers for a run that is stuck at several steps.
import { expect, it } from 'vitest';
import type { WorkflowView } from '../../../src/tools/dashboard/routes/workflow-views.js';
import { callApi } from '../../support/dashboard-api.js';
import { openShop } from '../../support/workflow/dashboard-shop.js';
import { define } from '../../support/workflow/fleet-tools.js';

const ONCE = { redelivery: { maxDeliveries: 1 } };
const UNDONE = { compensate: () => undefined };
const loseAnswer = () => Promise.reject(new Error('connection reset'));

it('a run can go forward from its second step in doubt, although a scope was undone after the first', async (context) => {
  const trip = define('trip', async (flow) => {
    await flow.step('charge', () => null, UNDONE);
    await flow.step('taxi', loseAnswer, ONCE).catch(() => undefined);
    const upgrade = () => flow.step('upgrade', () => null, UNDONE).then(() => Promise.reject(flow.failure('too dear')));
    await flow.scope('extras', upgrade).catch(() => undefined);
    await flow.step('hotel', loseAnswer, ONCE);
  });
  const { board, workflows, reaches } = await openShop(context, { definitions: [trip] });
  await workflows.start(trip, { id: 'a', input: null });
  await reaches('trip', 'a', 'stuck');

  const { stuck } = (await callApi<WorkflowView>(board, 'workflows/show?name=trip&id=a')).body;

  expect(stuck).toMatchObject({ count: 2, canResume: false, marks: ['done', 'failed'], forwardRetry: 'plain' });
  expect(stuck?.steps.map(({ forwardRetry }) => forwardRetry)).toEqual([undefined, 'plain']);
});
