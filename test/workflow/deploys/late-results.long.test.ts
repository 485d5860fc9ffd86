// A step that has returned after its timeout keeps its refund beside workers of release 1.7.0.
import { fixedBackoff, minutes, seconds } from 'pulsework';
import type { ExtendedFlow, ExtendedStep } from 'pulsework/workflow';
import { beforeEach, describe, expect, it } from 'vitest';
import { z } from 'zod';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases, type Release } from '../../support/workflow/two-releases.js';

const RELEASE_1_7 = 'ee226efd';

type Attempt = (step: ExtendedStep, release: Release) => unknown;

const throws: Attempt = () => Promise.reject(new Error('the gateway is down'));
const refuses: Attempt = (_, release) => release.poison('already paid');

function catchesAbort(value: unknown): (step: ExtendedStep) => unknown {
  return ({ signal }) => new Promise((resolve) => signal.addEventListener('abort', () => resolve(value)));
}

beforeEach((context) => skipWithoutCommit(context, RELEASE_1_7));

describe.each([
  { first: 'old', second: 'old' },
  { first: 'old', second: 'new' },
  { first: 'new', second: 'old' },
])('a payment that the $first release has received late is refunded by the $second one', ({ first, second }) => {
  it.each([
    { name: 'the next attempt is refused', next: refuses, status: 'failed' },
    { name: 'the run is cancelled while the gateway is down', next: throws, status: 'cancelled' },
    { name: 'the run is cancelled while the gateway hangs', next: catchesAbort('not paid'), status: 'cancelled' },
  ])('if $name', async ({ next, status }) => {
    const refunds: unknown[] = [];
    const run = (flow: ExtendedFlow, release: Release) =>
      flow.step('charge', (step) => (step.attempt === 1 ? catchesAbort('payment')(step) : next(step, release)), {
        timeoutMs: seconds(10),
        redelivery: { maxDeliveries: 3, backoff: fixedBackoff(seconds(30)) },
        onExhausted: 'hold',
        onCancel: 'rerun',
        compensate: (payment) => void refunds.push(payment),
      });
    const { old, clock, store, addWorker } = await twoReleases(
      (release) => [
        release.defineWorkflow({ name: 'order', version: 1, input: z.null(), run: (flow) => run(flow, release) }),
      ],
      RELEASE_1_7,
    );
    const firstWorker = await addWorker(first === 'old' ? old : current);
    await firstWorker.workflows.start('order', { id: 'a', input: null });
    await clock.advanceBy(seconds(15));
    await firstWorker.stop();

    const { workflows } = await addWorker(second === 'old' ? old : current);
    if (status === 'cancelled') await workflows.cancel('order', 'a');
    await clock.advanceBy(minutes(3));

    expect((await store.get({ name: 'order', id: 'a' }))?.status).toBe(status);
    expect(refunds).toEqual(['payment']);
  });
});
