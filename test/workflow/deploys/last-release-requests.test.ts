// Workers of the last release obey the retries, expired events and unpauses that this release has written.
import { hours, minutes, seconds } from 'pulsework';
import type { ExtendedFlow, RunningStep } from 'pulsework/workflow';
import { beforeEach, expect, it } from 'vitest';
import { z } from 'zod';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { Ledger, stuckRefunds } from '../../support/workflow/stuck-refunds.js';
import { current, twoReleases, type Release } from '../../support/workflow/two-releases.js';

const PLAIN = { version: 1, input: z.null() };
const START = { id: 'A', input: null };

beforeEach((context) => skipWithoutCommit(context, LAST_RELEASE));

it.for([
  { name: 'a child', parentRelease: 'current' },
  { name: 'a parent and its child', parentRelease: 'old' },
])('a retry that goes forward keeps the key of a step in doubt in $name of the last release', async (row) => {
  const keys: string[] = [];
  const refunds: unknown[] = [];
  const ship = ({ idempotencyKey }: RunningStep) => {
    if (keys.push(idempotencyKey) === 1) throw new Error('connection reset');
  };
  const shipping = (release: Release) =>
    release.defineWorkflow({
      ...PLAIN,
      name: 'shipping',
      run: (flow) => flow.step('ship', ship, { redelivery: { maxDeliveries: 1 } }),
    });
  const run = async (flow: ExtendedFlow) => {
    await flow.step('charge', () => 'paid', { compensate: (paid) => void refunds.push(paid) });
    await flow.child('shipping', null);
  };
  const { old, clock, addWorker, addClient } = await twoReleases(
    (release) => [release.defineWorkflow({ ...PLAIN, name: 'order', run })],
    LAST_RELEASE,
  );
  // The parent's worker lacks the child's definition, so it publishes the start.
  await addWorker(row.parentRelease === 'old' ? old : current);
  await addWorker(old, { definitions: [shipping(old)] });
  const client = await addClient();
  await Promise.all([client.start('order', START), clock.advanceBy(seconds(20))]);
  expect(await client.describe('order', 'A')).toMatchObject({ status: 'stuck' });

  await Promise.all([client.retry('order', 'A'), clock.advanceBy(seconds(20))]);

  expect(await client.describe('order', 'A')).toMatchObject({ status: 'completed' });
  expect({ keys, refunds }).toEqual({ keys: [keys[0], keys[0]], refunds: [] });
});

it('an early signal that has expired on this release becomes a dead letter on the last one', async () => {
  const { old, clock, broker, store, addWorker, watchTopic } = await twoReleases(
    (release) => [release.defineWorkflow({ ...PLAIN, name: 'order', run: (flow) => flow.signal('paid') })],
    LAST_RELEASE,
  );
  const events = current.workflowEvents('order').name;
  const letters = await watchTopic(current.topic(`${events}-pulsework-workflows-DLQ`));
  broker.createSubscription(events, 'pulsework-workflows');
  const signal = { kind: 'signal', name: 'paid', eventId: 'paid/1', payload: 500 } as const;
  await store.append({ name: 'order', id: 'A' }, signal, { nowMs: clock.now() - hours(25), keepMs: hours(24) });
  const worker = await addWorker(current);
  worker.runtime.subscription('pulsework-workflows', events).pause();
  await clock.advanceBy(minutes(2));
  await worker.stop();
  expect([broker.stats(events).subscriptions.get('pulsework-workflows')?.backlog, letters]).toEqual([1, []]);

  await addWorker(old);
  await clock.advanceBy(seconds(10));

  expect(letters).toMatchObject([{ id: 'A', name: 'paid', payload: 500 }]);
});

it('an unpause of a stuck run that is not paused repeats no refund on the last release', async () => {
  const ledger = new Ledger();
  const { old, clock, addWorker, addClient } = await twoReleases(
    (release) => [stuckRefunds(ledger, release).order],
    LAST_RELEASE,
  );
  await addWorker(old);
  const client = await addClient();
  await Promise.all([client.start('order', START), clock.advanceBy(seconds(20))]);
  ledger.down.delete('refund');

  await client.unpause('order', 'A');
  await clock.advanceBy(minutes(1));

  expect(await client.describe('order', 'A')).toMatchObject({ status: 'stuck' });
  expect(ledger.of('A')).toEqual(['reserve', 'charge']);
});
