// A step that has caught its abort keeps its refund beside workers of release 1.7.0, which ignore a doubtful result.
import { fixedBackoff, minutes, seconds } from 'pulsework';
import type { ExtendedFlow, ExtendedStep } from 'pulsework/workflow';
import { beforeEach, expect, it } from 'vitest';
import { z } from 'zod';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases } from '../../support/workflow/two-releases.js';

const RELEASE_1_7 = 'ee226efd';

type Attempt = (step: ExtendedStep) => unknown;

const succeeds: Attempt = () => 'whole payment';
const throws: Attempt = () => Promise.reject(new Error('the gateway is down'));
const catchesAbort: Attempt = ({ signal }) =>
  new Promise((resolve) => signal.addEventListener('abort', () => resolve('late payment')));

beforeEach((context) => skipWithoutCommit(context, RELEASE_1_7));

// The first release runs the attempt that times out, the second cancels the run, and a third resumes it.
it.each([
  { releases: ['old', 'new'], rerun: succeeds, status: 'cancelled', refunds: ['late payment'] },
  { releases: ['new', 'old'], rerun: succeeds, status: 'cancelled', refunds: ['whole payment'] },
  { releases: ['new', 'old'], rerun: catchesAbort, status: 'failed', refunds: ['late payment'] },
  { releases: ['new', 'old'], rerun: throws, status: 'stuck', refunds: [] },
  { releases: ['new', 'old', 'new'], rerun: throws, status: 'cancelled', refunds: ['late payment'] },
])('on the releases $releases, a run ends $status with $refunds', async ({ releases, rerun, status, refunds }) => {
  const refunded: unknown[] = [];
  const run = (flow: ExtendedFlow) =>
    flow.step('charge', (step) => (step.attempt === 1 ? catchesAbort(step) : rerun(step)), {
      timeoutMs: seconds(10),
      redelivery: { maxDeliveries: 3, backoff: fixedBackoff(seconds(30)) },
      onExhausted: 'hold',
      onCancel: 'rerun',
      compensate: (payment) => void refunded.push(payment),
    });
  const { old, clock, store, addWorker } = await twoReleases(
    (release) => [release.defineWorkflow({ name: 'order', version: 1, input: z.null(), run })],
    RELEASE_1_7,
  );

  for (const [index, release] of releases.entries()) {
    const { workflows, stop } = await addWorker(release === 'old' ? old : current);
    if (index === 0) await workflows.start('order', { id: 'a', input: null });
    if (index === 1) await workflows.cancel('order', 'a');
    if (index === 2) await workflows.resume('order', 'a');
    await clock.advanceBy(index === 0 ? seconds(15) : minutes(3));
    await stop();
  }

  expect((await store.get({ name: 'order', id: 'a' }))?.status).toBe(status);
  expect(refunded).toEqual(refunds);
});
