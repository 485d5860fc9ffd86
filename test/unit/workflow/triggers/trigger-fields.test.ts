// What a worker does with a trigger message that has a field which its schema drops, while other releases are live.
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { defineHandler, success, topic, type Delivery } from '../../../../src/index.js';
import { testRuntime } from '../../../../src/testing.js';
import { startOn } from '../../../../src/workflow.js';
import { HandlerDelivery } from '../../../../src/handlers/invoke/handler-run.js';
import type { EventMessage } from '../../../../src/workflow/events/event-message.js';
import { guardAddedFields } from '../../../../src/workflow/triggers/trigger-fields.js';
import { triggerSubscriptionsOf } from '../../../../src/workflow/triggers/trigger-versions.js';
import { ReleasePresence, type LiveTrait } from '../../../../src/workflow/rollouts/release-presence.js';
import { fieldsOfSchema } from '../../../../src/workflow/values/schema-shape.js';
import { problemLog } from '../../../support/problem-log.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';
import { intakeParts, runnableWorkflow } from '../../../support/workflow/worker-parts.js';

const Order = z.object({ order: z.string() });
const orders = topic('orders', { payload: Order });
const HANDLER = 'main:orders';

const inputs = (version: number, extra: z.ZodRawShape, isOwn = false): LiveTrait => ({
  kind: 'input-fields',
  version,
  fields: fieldsOfSchema(Order.extend(extra)).fields,
  isOwn,
  isSilent: false,
});
const schema = (hash: string, isOwn = false, handler = HANDLER): LiveTrait => ({
  kind: 'trigger-schema',
  version: 2,
  handler,
  hash,
  isOwn,
  isSilent: false,
});
const FEE = { fee: z.number() };
const OWN = [inputs(2, {}, true), schema('own', true)];
const LATER_SCHEMA = [...OWN, schema('later')];

const START = { v: 1, kind: 'start', id: 'a', input: { order: 'a' } } as const;
const START_WITH_FEE = { ...START, input: { order: 'a', fee: 1 } };
const SIGNAL = { v: 1, kind: 'signal', id: 'a', name: 'go', eventId: 'e' } as const;
const TO_RUNNING = { ...SIGNAL, id: 'running' };

async function treatmentOf(traits: LiveTrait[], events: EventMessage[], isForwarded: boolean) {
  const deliveries: Delivery[] = [];
  const handle = (delivery: Delivery) => (deliveries.push(delivery), success());
  const kit = await testRuntime({
    handlers: [defineHandler({ name: 'h', source: orders, subscription: 's', handle })],
  });
  onTestFinished(() => kit.close());
  await kit.publish('orders', { order: 'a', fee: 1 });
  await kit.settled();
  const message = deliveries[0]!;
  const encoded = () => HandlerDelivery.recordAndRunOf(message).record.message;

  const triggers = [startOn(orders, { subscription: 'main', id: () => 'a' })];
  const workflow = runnableWorkflow('job', { version: 2, input: Order, triggers });
  const [subscription] = triggerSubscriptionsOf([workflow]);
  const { records, start } = await memoryRecords();
  await start({ name: 'job', id: 'running' });
  const { logger, problems } = problemLog();
  const parts = intakeParts(records, kit.clock, logger);
  const presence = new ReleasePresence('job', [], { ...parts, scanIntervalMs: 1_000 });
  vi.spyOn(presence, 'traits', 'get').mockReturnValue(traits);
  const deps = { ...parts, versions: () => [workflow], presenceOf: () => presence };
  const trigger = { subscription: subscription!, message, encoded };
  const outcome = await guardAddedFields(trigger, events, isForwarded, deps);
  return outcome?.kind ?? (/drops a field.*'fee'/.test(problems()) ? 'warn' : problems());
}

it.each<[string, LiveTrait[], EventMessage[], boolean?]>([
  ['a later release keeps the field of a start', [...OWN, inputs(2, FEE)], [START]],
  ['a newer version keeps the field of a start', [...OWN, inputs(3, FEE)], [START]],
  ['a forwarded signal arrives before its run', LATER_SCHEMA, [SIGNAL], true],
])('the message waits for the rollout if %s', async (_, traits, events, isForwarded = false) => {
  expect(await treatmentOf(traits, events, isForwarded)).toBe('defer');
});

it.each<[string, LiveTrait[], EventMessage[], boolean?]>([
  ['a signal', LATER_SCHEMA, [SIGNAL]],
  ['a signal, although a later input has the field', [...LATER_SCHEMA, inputs(2, FEE)], [SIGNAL]],
  ['a start whose input no release has extended', LATER_SCHEMA, [START]],
  ['a forwarded start with its signal', LATER_SCHEMA, [START, SIGNAL], true],
])('a later schema of the topic causes a warning for %s', async (_, traits, events, isForwarded = false) => {
  expect(await treatmentOf(traits, events, isForwarded)).toBe('warn');
});

it.each<[string, LiveTrait[], EventMessage[], boolean?]>([
  ['no other release is live', OWN, [START, SIGNAL]],
  ['the start has kept the field', [...LATER_SCHEMA, inputs(2, FEE)], [START_WITH_FEE, SIGNAL]],
  ['the version of the run receives a copy of the signal', LATER_SCHEMA, [TO_RUNNING], true],
  ['only an older version has the field', [...OWN, inputs(1, FEE)], [START]],
  ['only an earlier release has the field', [inputs(2, FEE), schema('earlier'), ...OWN], [START]],
  ['another topic has a later schema', [...OWN, schema('later', false, 'main:other')], [SIGNAL]],
  ['a later version has the same schema', [...OWN, schema('own')], [SIGNAL]],
  [
    'a later release only changes another trigger',
    [...OWN, { kind: 'trigger-schema', version: 3, handler: 'p', hash: 'other', isOwn: false, isSilent: false }],
    [START],
  ],
])('the message is stored without a warning if %s', async (_, traits, events, isForwarded = false) => {
  expect(await treatmentOf(traits, events, isForwarded)).toBe('');
});
