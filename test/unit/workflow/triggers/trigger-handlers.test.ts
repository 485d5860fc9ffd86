// Which subscriptions of triggers need keys on their messages. The official client warns if those are missing.
import { expect, it } from 'vitest';
import { z } from 'zod';
import { topic } from '../../../../src/index.js';
import { signalOn, startOn } from '../../../../src/workflow.js';
import { createTriggerHandlers } from '../../../../src/workflow/triggers/trigger-handlers.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';
import { intakeParts, runnableWorkflow } from '../../../support/workflow/worker-parts.js';

const orders = topic('orders', { payload: z.null() });
const start = startOn(orders, { subscription: 'main', id: () => 'a' });
const signal = signalOn(orders, { subscription: 'main', id: () => 'a', signal: 'go' });

it.each([
  { name: 'only starts workflows', triggers: [start], mayLackKeys: true },
  { name: 'also sends signals', triggers: [start, signal], mayLackKeys: false },
])('the messages of a subscription that $name may lack keys: $mayLackKeys', async ({ triggers, mayLackKeys }) => {
  const deps = intakeParts((await memoryRecords()).records);

  const handlers = createTriggerHandlers('job', [runnableWorkflow('job', { triggers })], () => deps, undefined);

  expect(handlers.map((handler) => handler.triggerTraits?.mayLackKeys)).toEqual([mayLackKeys]);
});
