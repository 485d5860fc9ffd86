// The copies that `onLate` needs, beside a worker of the last release, whose code lacks that option.
import { minutes, seconds, success } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { beforeEach, expect, it } from 'vitest';
import { z } from 'zod';
import { REDRIVE_COUNT_PROPERTY } from '../../../src/core/outcome/redrive-count.js';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases, type Release } from '../../support/workflow/two-releases.js';

const EVENTS = 'pulsework-workflow-order';

beforeEach((context) => skipWithoutCommit(context, LAST_RELEASE));

/** Starts a run on this release, and stores a message of each of `topics` for it. */
async function orderWith(run: (flow: ExtendedFlow) => Promise<unknown>, topics: readonly string[]) {
  const answered: unknown[] = [];
  const onLate = ({ payload }: { readonly payload: unknown }) => {
    answered.push(payload);
    return success();
  };
  const definitionsOf = (release: Release) => {
    const options = { id: () => 'A', ...(release === current && { onLate }) };
    const triggers = [
      release.signalOn('payments', { signal: 'paid', ...options }),
      release.cancelOn('cancellations', options),
    ];
    return [release.defineWorkflow({ name: 'order', version: 1, input: z.null(), triggers, run })];
  };
  const fleet = await twoReleases(definitionsOf, LAST_RELEASE);
  const worker = await fleet.addWorker(current);
  await worker.workflows.start('order', { id: 'A', input: null });
  await fleet.clock.advanceBy(seconds(5));
  for (const name of topics) await worker.runtime.publisher(current.topic(name)).publish(name, { key: 'A' });
  await fleet.clock.advanceBy(seconds(5));
  return { ...fleet, worker, answered };
}

it('the last release reads a signal that has a copy of its message', async () => {
  const run = (flow: ExtendedFlow) => flow.sleep('first', minutes(1)).then(() => flow.signal('paid'));
  const { old, clock, worker, addWorker } = await orderWith(run, ['payments']);
  await worker.stop();
  const { workflows } = await addWorker(old);
  await clock.advanceBy(minutes(2));

  expect(await workflows.describe('order', 'A')).toMatchObject({ status: 'completed', result: 'payments' });
});

it('the last release finishes the cleanup of a cancellation that has a copy of its message', async () => {
  const run = (flow: ExtendedFlow) =>
    flow.sleep('open', minutes(10)).catch(() => flow.sleep('cleanup', minutes(1)).then(() => 'clean'));
  const { old, clock, worker, addWorker, answered } = await orderWith(run, ['cancellations']);
  await worker.stop();
  const { workflows } = await addWorker(old);
  await clock.advanceBy(minutes(2));

  expect(await workflows.describe('order', 'A')).toMatchObject({ status: 'completed', result: 'clean' });
  expect(answered).toEqual([]);
});

it('the last release dead-letters an unread signal, and a redrive on this release answers it', async () => {
  const lastStep = Promise.withResolvers<void>();
  const run = (flow: ExtendedFlow) => flow.step('last', () => lastStep.promise);
  const { old, clock, worker, addWorker, watchTopic, answered } = await orderWith(run, ['payments']);
  const letters = await watchTopic(current.topic(`${EVENTS}-pulsework-workflows-DLQ`));
  worker.runtime.subscription('pulsework-workflows', EVENTS).pause();
  lastStep.resolve();
  await clock.advanceBy(seconds(5));
  await worker.stop();
  const released = await addWorker(old);
  await clock.advanceBy(seconds(30));
  await released.stop();
  expect([answered, letters]).toMatchObject([[], [{ kind: 'signal', payload: 'payments' }]]);

  const { runtime } = await addWorker(current);
  const properties = { [REDRIVE_COUNT_PROPERTY]: '1' };
  await runtime.publisher(current.topic(EVENTS)).publish(letters[0], { key: 'A', properties });
  await clock.advanceBy(seconds(10));

  expect(answered).toEqual(['payments']);
});
