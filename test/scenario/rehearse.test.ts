// Compares the verdict of a rehearsal with what the deploy then does to a fleet.
import { defineHandler, minutes, success, topic } from 'pulsework';
import { rehearse } from 'pulsework/operations';
import type { FleetRelease, TestFleet } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../stories/story.js';

const shipping = (step: string, version = 1) =>
  running(
    defineWorkflow({
      name: 'ship',
      version,
      input: z.unknown(),
      run: (flow) => flow.step(step, () => 1).then(() => flow.signal('paid')),
    }),
  );

const errorsOf = async (fleet: TestFleet, release: FleetRelease) =>
  (await fleet.operate(rehearse, release)).findings
    .filter(({ status }) => status === 'error' || status === 'unchecked')
    .map(({ message }) => message);

test.each([
  ['the same steps', shipping('scan'), [], 'completed'],
  ['a renamed step', shipping('extract'), ['1 run of "ship" version 1 would block'], 'blocked'],
  ['a removed version', shipping('scan', 2), ['"ship" version 1 is gone'], 'running'],
])('predicts what a release with %s does to a run', async (_, release, errors, status) => {
  const fleet = await startFleet(shipping('scan'));
  await fleet.workflows.start('ship', { id: 'a', input: {} });
  await fleet.settled();
  expect(await errorsOf(fleet, release)).toEqual(errors.map((text): unknown => expect.stringContaining(text)));
  await fleet.deploy(release);
  await fleet.workflows.signal('ship', 'a', 'paid');
  await fleet.advanceBy(minutes(1));
  expect(await fleet.workflows.list({ name: 'ship', limit: 1 })).toMatchObject([{ status }]);
});

const billing = (subscription: string, payload: z.ZodType = z.object({})) => ({
  handlers: [
    defineHandler({ name: 'charge', source: topic('orders', { payload }), subscription, handle: () => success() }),
  ],
});

test('predicts that a required field dead-letters a waiting message', async () => {
  const fleet = await startFleet(billing('billing'));
  await fleet.scale(0);
  await fleet.publish('orders', {});
  const release = billing('billing', z.object({ currency: z.string() }));
  expect(await errorsOf(fleet, billing('billing'))).toEqual([]);
  expect(await errorsOf(fleet, release)).toEqual([expect.stringMatching(/dead-letter 1 of 1 waiting.*currency/)]);
  await fleet.scale(3, release);
  await fleet.advanceBy(minutes(1));
  expect(fleet.deadLetters('orders')).toHaveLength(1);
});

test('reports both sides of a renamed subscription', async () => {
  const fleet = await startFleet(billing('billing'));
  await fleet.publish('orders', {});
  await fleet.settled();
  expect(await errorsOf(fleet, billing('billing-v2'))).toEqual([
    expect.stringContaining('"billing-v2" is new and would process 1 old message'),
    expect.stringContaining('would keep a backlog with no consumer'),
  ]);
});
