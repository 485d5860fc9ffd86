// Every store keeps the copy of a trigger's message until the run returns it to `onLate`.
import { seconds, success } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';
import { REQUEST, cancellations, payments, triggersWith } from './late-shop.js';

inVirtualTime('a signal and a cancellation that arrive during the last step are answered after it', async (fleet) => {
  const answered: unknown[] = [];
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    triggers: triggersWith(({ payload }, { status }) => {
      answered.push([payload.email, status]);
      return success();
    }),
    run: (flow) => flow.step('ship', () => fleet.pause(seconds(5)), { compensate: 'impossible' }),
  });
  const runtime = await fleet.runtime();
  const workflows = await fleet.worker([order], { runtime });
  await fleet.during(workflows.start(order, { id: 'A', input: null }), seconds(1));
  await fleet.during(runtime.publisher(payments).publish({ ...REQUEST, email: 'payer' }, { key: 'A' }), seconds(1));
  await fleet.during(runtime.publisher(cancellations).publish(REQUEST, { key: 'A' }), seconds(1));
  expect(answered).toEqual([]);

  await fleet.advanceBy(seconds(5));

  expect(answered).toEqual([
    [REQUEST.email, 'completed'],
    ['payer', 'completed'],
  ]);
});
