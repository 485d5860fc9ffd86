// The stall of a failing or hanging step lists the workflows that have this problem.
import { fixedBackoff, minutes } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { affectedWorkflowsOf } from '../../../src/ports/affected-workflows.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { oneWorker } from '../../support/workflow/one-worker.js';

it('each workflow type and problem counts only its own workflows', async () => {
  const run = (flow: ExtendedFlow, hangs: unknown) =>
    flow.step('call', () => (hangs === true ? fleet.pause(minutes(13)) : Promise.reject(new Error('down'))), {
      redelivery: { maxDeliveries: 100, backoff: fixedBackoff(minutes(1)) },
    });
  const { fleet, runtime, start } = await oneWorker([define('order', run), define('refund', run)]);
  for (const [name, id] of [
    ['order', 'a'],
    ['order', 'b'],
    ['order', 'hangs'],
    ['refund', 'c'],
  ] as const) {
    await start(name, id, id === 'hangs');
  }
  await fleet.advanceBy(minutes(12));
  const affected = runtime.stalls().map((stall) => affectedWorkflowsOf(stall));
  await fleet.advanceBy(minutes(2));

  expect(affected.map((each) => `${each?.name} ${each?.problem} ${each?.idHashes.length}`).toSorted()).toEqual([
    'order failing 2',
    'order hanging 1',
    'refund failing 1',
  ]);
});
