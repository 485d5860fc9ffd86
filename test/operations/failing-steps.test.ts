// The search for running workflows whose step keeps failing.
import { hours, poison, retryAfter, seconds } from 'pulsework';
import { expect, it } from 'vitest';
import { describeFailingStep } from '../../src/tools/operations/workflows/failing-steps.js';
import { WorkflowOperations } from '../../src/tools/operations/workflows/workflow-operations.js';
import { ids, running, startFleet } from '../stories/support/story.js';
import { define } from '../support/workflow/fleet-tools.js';

const declined = () => retryAfter(hours(1), 'declined');
const order = define('order', async (flow, kind) => {
  if (kind === 'recovered') {
    await flow.step('hold', ({ attempt }) => (attempt === 1 ? retryAfter(1, 'busy') : undefined));
  }
  if (kind === 'caught') await flow.step('hold', () => poison('closed')).catch(() => undefined);
  if (kind === 'undoing') await flow.step('hold', () => undefined, { compensate: declined });
  if (kind === 'undoing') throw flow.failure('out of stock');
  if (kind === 'beside') void flow.sleep('reminder', hours(2));
  await (kind === 'waiting' ? flow.signal('paid') : flow.step('charge', declined));
});

async function withOrders(kindById: Record<string, string>) {
  const fleet = await startFleet(running(order), { workers: 1 });
  for (const [id, input] of Object.entries(kindById)) await fleet.workflows.start(order, { id, input });
  await fleet.advanceBy(seconds(1));
  return { fleet, operations: new WorkflowOperations(fleet.worker(1).runtime) };
}

it.each([
  ['waiting', undefined],
  ['failing', 'step "charge" failed once: declined'],
  ['recovered', 'step "charge" failed once: declined'],
  ['caught', 'step "charge" failed once: declined'],
  ['beside', 'step "charge" failed once: declined'],
  ['undoing', 'compensation "hold" failed once: declined'],
])('a %s workflow is described as: %s', async (kind, text) => {
  const { fleet, operations } = await withOrders({ a: kind });
  const record = (await fleet.workflows.describe(order, 'a'))!;

  expect(await fleet.run(describeFailingStep(operations.clientFor('order'), record))).toBe(text);
  expect(
    await fleet.run(describeFailingStep(operations.clientFor('order'), { ...record, id: 'gone' })),
  ).toBeUndefined();
});

it('the search pages by its matches, and stops after the given number of workflows', async () => {
  const waiting = Object.fromEntries(ids('b', 100).map((id) => [id, 'waiting']));
  const { fleet, operations } = await withOrders({ 'a-1': 'failing', 'a-2': 'failing', ...waiting });
  async function search(limit: number, maxScanned?: number) {
    const { records, hasMore } = await fleet.run(operations.search({ hasFailingStep: true, limit }, maxScanned));
    return [records.map(({ id }) => id), hasMore];
  }

  expect(await search(2)).toEqual([['a-2', 'a-1'], false]);
  expect(await search(1)).toEqual([['a-2'], true]);
  expect(await search(2, 100)).toEqual([[], true]);
});
