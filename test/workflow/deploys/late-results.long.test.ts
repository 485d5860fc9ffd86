// A step that has returned after its timeout keeps its refund through an upgrade and a rollback.
import { fixedBackoff, minutes, seconds } from 'pulsework';
import type { ExtendedFlow, ExtendedStep } from 'pulsework/workflow';
import { beforeEach, describe, expect, it } from 'vitest';
import { z } from 'zod';
import { COMMIT_BY_VERSION, LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases, type Release } from '../../support/workflow/two-releases.js';

type Attempt = (step: ExtendedStep, release: Release) => unknown;

const throws: Attempt = () => Promise.reject(new Error('the gateway is down'));
const refuses: Attempt = (_, release) => release.poison('already paid');

function catchesAbort(value: unknown): (step: ExtendedStep) => unknown {
  return ({ signal }) => new Promise((resolve) => signal.addEventListener('abort', () => resolve(value)));
}

describe.each([
  { deploy: 'an upgrade from 1.7.0', commit: COMMIT_BY_VERSION['1.7.0'], isRollback: false },
  { deploy: 'a rollback', commit: LAST_RELEASE, isRollback: true },
])('a payment that has arrived late is refunded after $deploy', ({ commit, isRollback }) => {
  beforeEach((context) => skipWithoutCommit(context, commit));

  it.each([
    { name: 'the next attempt is refused', next: refuses, status: 'failed' },
    { name: 'the run is cancelled while the gateway is down', next: throws, status: 'cancelled' },
    { name: 'the run is cancelled while the gateway hangs', next: catchesAbort('not paid'), status: 'cancelled' },
  ])('if $name', async ({ next, status }) => {
    const refunds: unknown[] = [];
    let isGatewayBack = false;
    const charge: Attempt = (step, release) => {
      if (step.attempt === 1) return catchesAbort('payment')(step);
      return isGatewayBack ? 'payment' : next(step, release);
    };
    const run = (flow: ExtendedFlow, release: Release) =>
      flow.step('charge', (step) => charge(step, release), {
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
      commit,
    );
    const firstWorker = await addWorker(isRollback ? current : old);
    await firstWorker.workflows.start('order', { id: 'a', input: null });
    await clock.advanceBy(seconds(15));
    await firstWorker.stop();

    const { workflows } = await addWorker(isRollback ? old : current);
    if (status === 'cancelled') await workflows.cancel('order', 'a');
    await clock.advanceBy(minutes(3));
    // Only 1.7.0 records the value of an aborted attempt as a result. Otherwise a cancelled step needs an answer.
    if (isRollback && status === 'cancelled') {
      expect([(await store.get({ name: 'order', id: 'a' }))?.status, refunds]).toEqual(['stuck', []]);
      isGatewayBack = true;
      // A hanging attempt replaces the late result with its own, so only the gateway still knows the payment.
      const answer = next === throws ? workflows.markFailed('order', 'a', 'charge') : workflows.resume('order', 'a');
      await Promise.all([answer, clock.advanceBy(seconds(10))]);
    }

    expect((await store.get({ name: 'order', id: 'a' }))?.status).toBe(status);
    expect(refunds).toEqual(['payment']);
  });
});
