// A handler whose slots are all occupied by runs that do not finish is reported in the log.
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { defineHandler, hours, minutes, seconds, success, type HandlerDefinition, type Outcome } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import { Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { World } from '../../support/fixtures/runtime-world.js';

const base = { name: 'billing', source: 'orders', subscription: 's', concurrency: 2 };
const never = (): Promise<never> => new Promise(() => undefined);
const WARNING = { level: 'warn', message: expect.stringContaining('"timeoutMs"'), fields: { handler: 'billing' } };

async function start(handler: (world: World) => HandlerDefinition, messages: number) {
  const world = new World();
  world.endsEarly = true;
  const runtime = await world.start({ handlers: [handler(world)] });
  world.log.length = 0;
  for (let n = 0; n < messages; n++) await world.publish('orders', n);
  const logAfter = async (ms: number) => {
    await world.clock.advanceBy(ms);
    return world.log.splice(0).filter(({ level }) => level !== 'debug');
  };
  return { world, runtime, logAfter };
}

function taking(ms: number, options: object = {}) {
  return ({ clock }: World): HandlerDefinition =>
    defineHandler({
      ...{ ...base, ...options },
      handle: () => new Promise<Outcome>((resolve) => clock.setTimer(ms, () => resolve(success()))),
    });
}

it('a handler whose concurrency slots are all busy for a minute logs one warning, stays healthy, and logs when calls finish again', async () => {
  const { world, runtime, logAfter } = await start(taking(hours(1)), 2);

  expect(await logAfter(seconds(59))).toEqual([]);
  expect(await logAfter(seconds(1))).toMatchObject([WARNING]);
  expect([runtime.health()[0]?.state, runtime.stalls()]).toEqual(['running', []]);
  expect(await logAfter(minutes(58))).toEqual([]);
  expect(await logAfter(minutes(2))).toMatchObject([{ level: 'info', message: 'handler runs are finishing again' }]);

  for (const n of [2, 3]) await world.publish('orders', n);
  expect(await logAfter(minutes(1))).toMatchObject([WARNING]);
});

it('the busy slots warning is logged when every batch hangs, even if the batches are not full', async () => {
  const batch = { maxMessages: 10, maxWaitMs: 100 };
  const { world, logAfter } = await start(() => defineHandler({ ...base, batch, handle: never }), 3);
  expect(await logAfter(minutes(5))).toEqual([]);

  await world.publish('orders', 3);
  expect(await logAfter(seconds(61))).toMatchObject([WARNING]);
});

it.each([
  ['a slot is free', taking(hours(1)), 1],
  ['runs finish within a minute', taking(seconds(59)), 30],
  ['"timeoutMs" is set', taking(minutes(5), { timeoutMs: hours(1) }), 2],
])('no busy slots warning is logged if %s', async (_what, handler, messages) => {
  const { logAfter } = await start(handler, messages);

  expect(await logAfter(minutes(10))).toEqual([]);
});

it("the busy slots warning does not suggest a timeout for a workflow's internal handlers", async () => {
  const world = new World();
  world.endsEarly = true;
  const job = defineWorkflow({ name: 'job', version: 1, input: z.null(), run: (flow) => flow.sleep('nap', 50) });
  const runtime = await world.start({ handlers: [], callTimeoutMs: hours(1) });
  const store = memoryWorkflowStore();
  await Workflows.start({ runtime, store, definitions: [job] });
  store.append = never;
  const events = runtime.health()[0]?.topics[0] ?? '';
  for (let n = 0; n < 20; n++) {
    await world.publish(events, { v: 1, id: `${n}`, kind: 'cancel', eventId: `${n}` }, { key: `${n}` });
  }
  await world.clock.advanceBy(minutes(2));

  expect(runtime.health()[0]).toMatchObject({ running: 16, oldestRunMs: minutes(2) });
  expect(world.log.filter(({ message }) => message.includes('"timeoutMs"'))).toEqual([]);
});

it.each([
  ['after the warning', never, minutes(1)],
  ['once the runs have finished', () => Promise.resolve(success()), seconds(10)],
])('the check for busy concurrency slots leaves no timer %s', async (_what, handle, ms) => {
  const kit = await testRuntime([defineHandler({ ...base, concurrency: 1, handle })]);
  onTestFinished(() => kit.close());
  await kit.publish('orders', 1);
  await kit.advanceBy(ms);

  expect(kit.clock.pendingTimers).toEqual([]);
});

it('the busy slots check leaves no timer after the runtime closes', async () => {
  const kit = await testRuntime([defineHandler({ ...base, concurrency: 1, handle: never })]);
  await kit.publish('orders', 1);
  await kit.settled();
  await kit.close();

  expect(kit.clock.pendingTimers).toEqual([]);
});
