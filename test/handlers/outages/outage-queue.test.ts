// The work that the scheduler does for messages that become due during an outage.
import { defer, defineHandler, dependencyDown, minutes } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import { expect, it, onTestFinished, vi } from 'vitest';
import { OutageController } from '../../../src/handlers/schedule/outage-controller.js';
import { closedAfterTest } from '../../support/closed-after-test.js';

it('the scheduler does not search the due messages for a probe that is still delayed', async () => {
  const handler = defineHandler({
    name: 'h',
    source: 'orders',
    subscription: 's',
    type: 'exclusive',
    handle: ({ payload }) =>
      payload === 'probe' ? dependencyDown('db', { retryAfterMs: minutes(10) }) : defer(minutes(1)),
  });
  const kit = closedAfterTest(await testRuntime({ handlers: [handler] }));
  for (const payload of [1, 2, 3, 'probe']) await kit.publish('orders', payload);
  await kit.advanceBy(1_000);
  const check = vi.spyOn(OutageController.prototype, 'isProbeOrTrialDelivery');
  onTestFinished(() => check.mockRestore());

  await kit.advanceBy(minutes(2));
  expect(check).not.toHaveBeenCalled();

  await kit.advanceBy(minutes(10));
  expect(check).toHaveReturnedWith(true);
});
