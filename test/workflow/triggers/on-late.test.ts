// The `onLate` function of a trigger answers a signal or cancellation that comes too late, by whichever route.
import { AsyncLocalStorage } from 'node:async_hooks';
import { hours, minutes, poison, retry, seconds, type Plugin } from 'pulsework';
import { DeadLetters } from 'pulsework/operations';
import { testFleet, testRuntime, type TestFleet } from 'pulsework/testing';
import {
  Workflow,
  cancelOn,
  defineWorkflow,
  memoryWorkflowStore,
  signalOn,
  startOn,
  type ExtendedFlow,
  type WorkflowDefinition,
} from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { redactText } from '../../../src/core/outcome/redaction.js';
import { testCodec } from '../../support/workflow/test-codec.js';
import {
  Mail,
  REQUEST,
  WAIT_MS,
  cancellations,
  mailer,
  mails,
  orderOf,
  payments,
  sendMail,
  triggersWith,
  type OnLate,
} from './late-shop.js';

const EVENTS = 'pulsework-workflow-order';

interface ShopOptions {
  readonly workflow?: object;
  readonly config?: object;
}

async function shop(onLate: OnLate | undefined, { workflow, config }: ShopOptions = {}) {
  const shipment = Promise.withResolvers<void>();
  const define = (late: OnLate | undefined, options: object = {}) =>
    defineWorkflow({
      name: 'order',
      version: 1,
      input: z.null(),
      triggers: triggersWith(late),
      run: orderOf(() => shipment.promise),
      ...workflow,
      ...options,
    }) as WorkflowDefinition;
  const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  const release = (...definitions: WorkflowDefinition[]) => ({
    ...config,
    handlers: [mailer],
    workflows: { store, definitions },
  });
  const fleet = await testFleet(release(define(onLate)), { workers: 2, workflowStore: store });
  onTestFinished(() => fleet.close());
  const send = async (topic: typeof payments, properties = {}) => {
    await fleet.publish(topic, REQUEST, { key: 'A', properties });
    await fleet.advanceBy(seconds(20));
  };
  const ship = async () => {
    shipment.resolve();
    await fleet.advanceBy(seconds(20));
  };
  await fleet.workflows.start('order', { id: 'A', input: null });
  await fleet.advanceBy(seconds(20));
  return {
    fleet,
    store,
    define,
    release,
    send,
    ship,
    end: () => fleet.advanceBy(2 * WAIT_MS),
    mailed: () =>
      fleet
        .published(mails)
        .map(({ payload }) => Mail.parse(payload))
        .map(({ about, status, to }) => `${about} ${status} ${to}`),
    letters: () => [payments, cancellations, EVENTS].flatMap((topic) => fleet.deadLetters(topic)),
    status: async () => (await fleet.workflows.describe('order', 'A'))?.status,
    redrive: async () => {
      await fleet.operate((options, transport) => new DeadLetters({ ...options, transport }).redrive());
      await fleet.advanceBy(seconds(20));
    },
  };
}

type Shop = Awaited<ReturnType<typeof shop>>;

function rewind({ broker }: TestFleet, topic: string): void {
  const cursor = broker.subscribe(
    { topic, subscription: EVENTS, type: 'key-shared', initialPosition: 'earliest', consumerName: 'admin' },
    { deliver: () => undefined, activeChanged: () => undefined, disconnected: () => undefined },
  );
  cursor.seek('earliest');
  cursor.close();
}

interface Route {
  readonly route: string;
  readonly mail: string;
  /** Sends one message too late, and lets the run complete. */
  readonly play: (shop: Shop, properties?: object) => Promise<void>;
}

const ROUTES: readonly Route[] = [
  {
    route: 'a signal for an ended run',
    mail: 'payments completed',
    async play({ send, ship, end }, properties) {
      await send(payments);
      await ship();
      await end();
      await send(payments, properties);
    },
  },
  {
    route: 'a signal that the run ends without reading',
    mail: 'payments completed',
    async play({ send, ship, end }, properties) {
      await send(payments);
      await send(payments, properties);
      await ship();
      await end();
    },
  },
  {
    route: 'a cancellation for an ended run',
    mail: 'cancellations completed',
    async play({ send, ship, end }, properties) {
      await send(payments);
      await ship();
      await end();
      await send(cancellations, properties);
    },
  },
  {
    route: 'a cancellation past the point of no return',
    mail: 'cancellations running',
    async play({ send, ship, end }, properties) {
      await send(payments);
      await ship();
      await send(cancellations, properties);
      await end();
    },
  },
  {
    route: 'a cancellation during the step that cannot be undone',
    mail: 'cancellations running',
    async play({ send, ship, end }, properties) {
      await send(payments);
      await send(cancellations, properties);
      await ship();
      await end();
    },
  },
];

describe.each(ROUTES)('$route', ({ mail, play }) => {
  const expected = [`${mail} ${REQUEST.email}`];

  it('is answered once, and leaves no dead letter', async () => {
    const order = await shop(sendMail);
    await play(order);

    expect([order.mailed(), order.letters(), await order.status()]).toEqual([expected, [], 'completed']);
  });

  it.each([
    { failure: 'throws', fail: (): never => JSON.parse('{') as never },
    { failure: 'returns retry()', fail: () => retry('busy') },
  ])('is answered by a later attempt if the function $failure', async ({ fail }) => {
    const order = await shop((message, run) => (message.attempt === 1 ? fail() : sendMail(message, run)));
    await play(order);

    expect([order.mailed(), order.letters()]).toEqual([expected, []]);
  });

  it('becomes a dead letter if the function rejects it, and a redrive calls the function again', async () => {
    let calls = 0;
    const order = await shop((message, run) => (++calls === 1 ? poison('no template') : sendMail(message, run)));
    await play(order);
    expect([order.mailed(), order.letters().length]).toEqual([[], 1]);
    await order.redrive();

    expect(order.mailed()).toEqual([expected[0]?.replace('running', 'completed')]);
  });

  it('is answered in the context of its tenant, with a workflow codec', async () => {
    const tenant = new AsyncLocalStorage<string | undefined>();
    const tenants: Plugin = {
      name: 'tenants',
      onCreate: ({ parentProperties: parent }) => ({ tenant: parent ? parent['tenant'] : tenant.getStore() }),
      aroundHandler: ({ properties }, next) => tenant.run(properties['tenant'], next),
    };
    const seen: unknown[] = [];
    const onLate: OnLate = (message, run) => {
      seen.push([tenant.getStore(), run.input]);
      return sendMail(message, run);
    };
    const order = await shop(onLate, { config: { plugins: [tenants], workflowCodec: testCodec() } });
    await play(order, { tenant: 'north' });

    expect(seen).toEqual([['north', null]]);
    expect(order.fleet.published(mails)).toMatchObject([{ properties: { tenant: 'north' } }]);
  });

  it('gives its answer the same id if the message is redelivered', async () => {
    let calls = 0;
    const order = await shop(sendMail, {
      config: {
        plugins: [
          {
            name: 'fail once after the answer',
            async aroundPublish(request, next) {
              await next(request);
              if (request.topic.endsWith('/mails') && ++calls === 1) throw new Error('the receipt was lost');
            },
          } satisfies Plugin,
        ],
      },
    });
    await play(order);

    const ids = order.fleet.published(mails).map(({ properties }) => properties['pulsework-message-id']);
    expect(ids).toEqual([expect.any(String), ids[0]]);
  });

  it('gets no answer with another id when the subscriptions read their topics again', async () => {
    const order = await shop(sendMail);
    await play(order);
    const ids = () => new Set(order.fleet.published(mails).map(({ properties }) => properties['pulsework-message-id']));
    const before = ids();
    await order.fleet.scale(0);
    for (const { name } of [payments, cancellations]) rewind(order.fleet, name);
    await order.fleet.scale(2);
    await order.fleet.advanceBy(minutes(1));

    expect([ids(), order.letters()]).toEqual([before, []]);
  });
});

it.each(ROUTES.filter(({ route }) => /ended run|past the/.test(route)))(
  '$route stays a dead letter without the function, until a redrive finds one',
  async ({ play }) => {
    const order = await shop(undefined);
    await play(order);
    expect(order.letters()).toHaveLength(1);
    await order.fleet.deploy(order.release(order.define(sendMail)));
    await order.redrive();

    expect(order.mailed()).toHaveLength(1);
  },
);

describe('a cancellation that stops its run is not answered', () => {
  it('if it comes in time, even twice', async () => {
    const { send, end, mailed, letters, status } = await shop(sendMail);
    await send(cancellations);
    await send(cancellations);
    await end();

    expect([await status(), mailed(), letters()]).toEqual(['cancelled', [], []]);
  });

  it('if the step that cannot be undone then fails', async () => {
    const shipment = Promise.withResolvers<unknown>();
    const { send, end, mailed, status } = await shop(sendMail, { workflow: { run: orderOf(() => shipment.promise) } });
    await send(payments);
    await send(cancellations);
    shipment.resolve(poison('out of stock'));
    await end();

    expect([await status(), mailed()]).toEqual(['cancelled', []]);
  });

  it('if the code catches it, continues as new and completes', async () => {
    const run = async (flow: ExtendedFlow) => {
      if (flow.run === 1) await flow.sleep('wait', WAIT_MS).catch(() => flow.continueAsNew(null));
    };
    const { send, end, mailed, status } = await shop(sendMail, { workflow: { run } });
    await send(cancellations);
    await end();

    expect(await status()).not.toBe('running');
    expect(mailed()).toEqual([]);
  });
});

it('a cancellation during the last step of a run, which cannot be undone, is answered', async () => {
  const shipment = Promise.withResolvers<void>();
  const run = (flow: ExtendedFlow) => flow.step('ship', () => shipment.promise, { compensate: 'impossible' });
  const { fleet, send, mailed } = await shop(sendMail, { workflow: { run } });
  await send(cancellations);
  shipment.resolve();
  await fleet.advanceBy(seconds(5));

  expect(mailed()).toEqual([`cancellations completed ${REQUEST.email}`]);
});

it('a retry of a timed-out run does not receive the signal that the function has answered', async () => {
  const run = async (flow: ExtendedFlow) => {
    await flow.sleep('cooling off', hours(1));
    await flow.signal('paid');
  };
  const { fleet, send, mailed, status } = await shop(sendMail, { workflow: { run, timeoutMs: minutes(50) } });
  await send(payments);
  await fleet.advanceBy(hours(1));
  expect(mailed()).toEqual([`payments cancelled ${REQUEST.email}`]);

  await fleet.workflows.retry('order', 'A');
  await fleet.advanceBy(hours(3));

  expect([await status(), mailed().length]).toEqual(['cancelled', 1]);
});

it('the next run under a reused id receives an unread signal of the run before only through a redrive', async () => {
  const shipment = Promise.withResolvers<void>();
  const run = async (flow: ExtendedFlow) => {
    await flow.signal('paid');
    await flow.step('ship', () => shipment.promise);
  };
  const workflow = { run, idReuse: 'after-end' };
  const { fleet, send, mailed, letters, status, redrive } = await shop(sendMail, { workflow });
  await send(payments);
  await send(payments);
  const reconnect = fleet.isolateBroker();
  shipment.resolve();
  await fleet.advanceBy(seconds(5));
  expect(await status()).toBe('completed');
  await fleet.workflows.start('order', { id: 'A', input: null });

  reconnect();
  await fleet.advanceBy(minutes(2));

  expect(await status()).toBe('running');
  expect(letters()).toHaveLength(1);
  await redrive();
  expect(await status()).toBe('completed');
  expect(mailed()).toEqual([]);
});

it('the store has no plain copy of a message under a workflow codec', async () => {
  const { store, send } = await shop(sendMail, { config: { workflowCodec: testCodec() } });
  await send(payments);
  await send(payments, { secret: 'classified' });
  await send(cancellations, { secret: 'classified' });
  const inbox = await store.inbox({ name: 'order', id: 'A' }, 0);

  expect(inbox.map(({ name }) => name)).toEqual(['paid', 'pulsework/cancel-copy']);
  expect(JSON.stringify(inbox)).not.toContain('classified');
});

it('a message that is late for one run still reaches the others that it names', async () => {
  const triggers = [
    signalOn(payments, { signal: 'paid', id: () => 'A', onLate: sendMail }),
    startOn(payments, { id: () => 'B', input: () => null }),
  ];
  const { fleet, send, mailed } = await shop(sendMail, { workflow: { triggers, run: async () => undefined } });
  await send(payments);

  expect(mailed()).toHaveLength(1);
  expect(await fleet.workflows.describe('order', 'B')).toMatchObject({ status: 'completed' });
});

it('a late message that an older worker has forwarded becomes a dead letter, which a redrive gives to the function', async () => {
  const { fleet, define, release, mailed, letters, redrive } = await shop(undefined, {
    workflow: { run: async () => undefined },
  });
  const byEmail = cancelOn(cancellations, { id: ({ payload }) => payload.email, onLate: sendMail });
  const old = define(undefined, { triggers: [cancelOn(cancellations, { id: ({ payload }) => payload.orderId })] });
  await fleet.deploy(release(old));
  await fleet.deploy(release(old, define(undefined, { version: 2, triggers: [byEmail] })), { workers: 1 });
  const ids = ['a', 'b', 'c', 'd', 'e', 'f'];
  for (const id of ids) await fleet.worker(1).workflows.start('order', { id, input: null });
  await fleet.advanceBy(seconds(20));
  for (const id of ids) await fleet.publish(cancellations, { orderId: `of ${id}`, email: id }, { key: id });
  await fleet.advanceBy(minutes(1));
  expect(letters().length).toBeGreaterThan(0);
  expect(letters().length + mailed().length).toBe(ids.length);

  await fleet.deploy(release(old, define(undefined, { version: 2, triggers: [byEmail] })));
  await redrive();

  expect(mailed().toSorted()).toEqual(ids.map((id) => `cancellations completed ${id}`));
});

it('testRuntime runs the function of a decorated class', async () => {
  @Workflow('order', { version: 1, input: z.null(), triggers: triggersWith(sendMail) })
  class Order {
    async run(flow: ExtendedFlow) {
      await flow.sleep('open', minutes(1));
    }
  }
  await using test = await testRuntime({ workflows: { store: memoryWorkflowStore(), definitions: [Order] } });
  await test.workflows.start(Order, { id: 'A', input: null });
  await test.publish(payments, REQUEST);
  await test.advanceBy(minutes(2));
  await test.publish(cancellations, REQUEST);
  await test.advanceBy(seconds(1));

  expect(test.published(mails).map(({ payload }) => Mail.parse(payload).about)).toEqual(['payments', 'cancellations']);
});

it('a trigger rejects an onLate that is not a function, and startOn has no such option', () => {
  expect(() => cancelOn(cancellations, { id: () => 'A', onLate: 'mail' as never })).toThrow(/"onLate"/);
  expect(() => startOn(payments, { id: () => 'A', onLate: sendMail } as never)).toThrow(/"onLate"/);
});

it('the copy in a dead letter has the payload as text, where `redact` finds it', async () => {
  const { fleet, send, ship, letters } = await shop(() => poison('no answer'));
  await fleet.advanceBy(WAIT_MS);
  await send(cancellations);
  await ship();

  const [letter] = letters();
  const shown = redactText(JSON.stringify(letter?.payload), [/\w+@example\.com/]);
  expect(shown).toContain('[redacted]');
  expect(shown).not.toContain(Buffer.from(JSON.stringify(REQUEST)).toString('base64'));
});

it('an unread signal is answered even if a newer schema rejects its payload', async () => {
  const { fleet, define, release, send, ship, end, mailed, redrive } = await shop(() => poison('no template'));
  await send(payments);
  await send(payments);
  await ship();
  await end();
  await fleet.deploy(release(define(sendMail, { signals: { paid: z.string() } })));
  await redrive();

  expect(mailed()).toEqual([`payments completed ${REQUEST.email}`]);
});

it('the store has no copy of a message whose trigger has no onLate function', async () => {
  const { store, send } = await shop(undefined);
  await send(payments);
  await send(payments, { secret: 'classified' });
  const inbox = await store.inbox({ name: 'order', id: 'A' }, 0);

  expect(inbox.map(({ name }) => name)).toEqual(['paid']);
  expect(JSON.stringify(inbox)).not.toContain('classified');
});
