// How a remote step's reply reaches the workflow: its transaction, its topic, and resending after a failure.
import {
  Runtime,
  brokerMessageKey,
  consoleLogger,
  defineHandler,
  effects,
  hours,
  idempotent,
  memoryIdempotencyStore,
  success,
  systemClock,
  type HandlerDefinition,
} from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import {
  memoryOutbox,
  testRuntime,
  testWorkflow,
  type MemoryOutbox,
  type MemoryOutboxTransaction,
} from 'pulsework/testing';
import {
  Workflows,
  memoryWorkflowStore,
  remoteStep,
  stepFailure,
  stepResult,
  workflowEvents,
} from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { STEP_ADDRESS_PROPERTY } from '../../../src/core/formats/step-address.js';
import { INPUT, Order, START, charger, charges, type Charge } from '../../support/workflow/charging.js';

it('a transactional handler replies to a remote step in the transaction of its acknowledgement', async () => {
  const handler = defineHandler({
    name: 'Bank.charge',
    source: charges,
    subscription: 'bank',
    publishes: [workflowEvents(Order)],
    transactional: true,
    handle: (delivery) => stepResult(delivery, { id: 'ch-1' }),
  });
  // The broker of the test kit has no transactions.
  const logger = consoleLogger({ level: 'silent' });
  const runtime = await Runtime.start({ transport: embedded(), handlers: [handler], logger });
  const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [Order] });

  expect(await (await workflows.start(Order, START)).result()).toBe('charged ch-1');
  await runtime.close();
});

describe("a remote step's reply reaches the request's reply topic despite the handler's topic mapping", () => {
  async function chargedBy(handler: HandlerDefinition, outbox?: MemoryOutbox): Promise<unknown> {
    const broker = new EmbeddedBroker({ clock: systemClock });
    const logger = consoleLogger({ level: 'silent' });
    const home = await Runtime.start({ transport: embedded({ broker }), handlers: [], logger });
    const workflows = await Workflows.start({ runtime: home, store: memoryWorkflowStore(), definitions: [Order] });
    const topics = (name: string): string => (name === 'charges' ? 'public/default/charges' : `staging-${name}`);
    const own = { topics, namespace: 'acme/bank', outbox };
    const bank = await Runtime.start({ transport: embedded({ broker }), handlers: [handler], logger, ...own });
    const result = await (await workflows.start(Order, START)).result();
    await bank.close();
    await home.close();
    return result;
  }

  it('when it is returned as the outcome', async () => {
    expect(await chargedBy(charger((delivery) => stepResult(delivery, { id: 'ch-1' })))).toBe('charged ch-1');
  });

  it("when it is added to the outbox with the handler's effects", async () => {
    const outbox = memoryOutbox();
    const bank = effects<MemoryOutboxTransaction, Charge>({
      key: brokerMessageKey,
      scope: 'inbox',
      store: outbox.effects(),
      ttlMs: hours(1),
    });
    const handler = defineHandler({
      name: 'Bank.charge',
      source: charges,
      subscription: 'bank',
      publishes: [workflowEvents('order')],
      effects: bank,
      handle(delivery) {
        outbox.add(bank.transaction(delivery), ...stepResult(delivery, { id: 'ch-1' }).messages);
        return success();
      },
    });
    expect(await chargedBy(handler, outbox)).toBe('charged ch-1');
  });
});

it("a remote step's request is dead-lettered if its reply topic is not listed in the handler's `publishes`", async () => {
  const address = { v: 1, name: 'order', id: 'A-1', run: 1, at: 0, step: 'charge', attempt: 1, idempotencyKey: 'k' };
  const handler = charger((delivery) => stepResult(delivery, { id: 'ch-1' }));
  await using test = await testRuntime({ handlers: [handler] });
  const events = 'persistent://acme/bank/pulsework-workflow-order';
  for (const replyTo of [events, 'persistent://public/default/payments']) {
    await test.publish(charges, INPUT, {
      properties: { [STEP_ADDRESS_PROPERTY]: JSON.stringify({ ...address, replyTo }) },
    });
  }
  await test.advanceBy(hours(1));

  expect(test.published(events)).toHaveLength(1);
  expect(() => test.published('payments')).toThrow(/nothing was published to it/);
  const reason = expect.stringMatching(/payments", which its "publishes" does not list/) as unknown;
  expect(test.deadLetters(charges)).toMatchObject([{ reason }]);
});

it("an idempotent handler that returned stepFailure runs again for the remote step's next attempt", async () => {
  const answers = [stepFailure, stepFailure, stepResult];
  const store = memoryIdempotencyStore();
  const asked: (number | undefined)[] = [];
  const handler = defineHandler({
    name: 'Bank.charge',
    source: charges,
    subscription: 'bank',
    idempotent: idempotent(charges, {
      key: (delivery) => remoteStep(delivery)?.idempotencyKey ?? '',
      scope: 'charges',
      store,
      ttlMs: hours(24),
    }),
    handle(delivery) {
      asked.push(remoteStep(delivery)?.attempt);
      const told = answers[asked.length - 1] ?? stepFailure;
      return told === stepResult ? stepResult(delivery, { id: 'ch-1' }) : stepFailure(delivery, 'the bank is down');
    },
  });
  await using test = await testWorkflow(Order, { handlers: [handler] });
  await test.start(Order, START);

  expect(await test.result(Order, 'A-1')).toBe('charged ch-1');
  expect(asked).toEqual([1, 2, 3]);
});
