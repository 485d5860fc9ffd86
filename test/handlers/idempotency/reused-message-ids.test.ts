// `effects` with `brokerMessageKey`, when a new cluster gives old message ids to new messages and the database stays.
import {
  brokerMessageKey,
  days,
  defineHandler,
  effects,
  minutes,
  poison,
  retryAfter,
  success,
  topic,
  type Delivery,
  type EffectStore,
  type Outcome,
} from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { DeadLetters, Messages } from 'pulsework/operations';
import { memoryOutbox, type MemoryOutboxTransaction } from 'pulsework/testing';
import { describe, expect, it, onTestFinished } from 'vitest';
import { World } from '../../support/fixtures/runtime-world.js';

const orders = topic<string>('orders');
const SOURCE = 'persistent://public/default/orders';

interface BillingOptions {
  readonly store?: EffectStore<MemoryOutboxTransaction>;
  readonly key?: (delivery: Delivery<string>) => string;
  readonly outcomeOf?: (delivery: Delivery<string>) => Outcome;
}

function billing({
  store = memoryOutbox().effects(),
  key = brokerMessageKey,
  outcomeOf = () => success(),
}: BillingOptions = {}) {
  const charged: string[] = [];
  const inbox = effects(orders, { scope: 'orders', store, key, ttlMs: days(30) });
  const handler = defineHandler({
    name: 'charge',
    source: orders,
    subscription: 'billing',
    retryTopic: true,
    effects: inbox,
    handle(delivery) {
      inbox.transaction(delivery).onCommit(() => charged.push(delivery.payload));
      return outcomeOf(delivery);
    },
  });
  return { charged, handlers: [handler] };
}

/** Every cluster begins with the same message id. The subscription `retention` keeps the messages for a reset. */
async function startCluster({ handlers }: ReturnType<typeof billing>, ageMs = 0) {
  const world = new World();
  onTestFinished(() => world.end());
  await world.clock.advanceBy(ageMs);
  world.broker.createSubscription(SOURCE, 'retention');
  let runtime = await world.start({ handlers });
  const config = () => ({ handlers, transport: embedded({ broker: world.broker }), logger: world.logger });
  const settle = () => world.clock.advanceBy(minutes(5));
  return {
    world,
    config,
    async order(id: string) {
      await world.publish('orders', id);
      await settle();
    },
    async resetCursor() {
      await world.drain(runtime);
      world.broker.deleteSubscription(SOURCE, 'billing');
      runtime = await world.start({ handlers });
      await settle();
    },
    async operate<T>(command: Promise<T>) {
      await settle();
      return command;
    },
  };
}

/** The properties that the Java client gives a letter of the first message. */
function foreignLetterProperties(world: World): Record<string, string> {
  const { ledgerId, entryId } = world.reports[0]!.id;
  return { REAL_TOPIC: SOURCE, ORIGIN_MESSAGE_ID: `${ledgerId}:${entryId}:-1`, RECONSUMETIMES: '1' };
}

describe('a new cluster', () => {
  it('gets each of its messages handled once, although an old message had the same id', async () => {
    const app = billing();
    const ids = new Set<string>();
    for (const [day, id] of ['first', 'second', 'third'].entries()) {
      const cluster = await startCluster(app, days(day));
      await cluster.order(id);
      await cluster.resetCursor();
      expect(cluster.world.reports).toHaveLength(2);
      for (const {
        id: { ledgerId, entryId },
      } of cluster.world.reports) {
        ids.add(`${ledgerId}:${entryId}`);
      }
    }

    expect(ids.size).toBe(1);
    expect(app.charged).toEqual(['first', 'second', 'third']);
  });

  const PATHS = ['first attempt', 'retry letter', 'handler', 'retry-topic', 'source'] as const;
  it.each(PATHS.flatMap((oldPath) => PATHS.map((newPath) => ({ oldPath, newPath }))))(
    'handles a message once via $newPath, although an old one with its id succeeded via $oldPath',
    async ({ oldPath, newPath }) => {
      let failures: Outcome[] = [];
      const app = billing({ outcomeOf: () => failures.shift() ?? success() });
      for (const [day, path] of [oldPath, newPath].entries()) {
        const isRedriven = path !== 'first attempt' && path !== 'retry letter';
        failures = path === 'first attempt' ? [] : [isRedriven ? poison('broken') : retryAfter(minutes(2))];
        const cluster = await startCluster(app, days(day));
        await cluster.order(`day ${day}`);
        if (isRedriven) await cluster.operate(new DeadLetters(cluster.config()).redrive({ via: path }));
        expect(app.charged.at(-1)).toBe(`day ${day}`);
        await cluster.resetCursor();
      }

      expect(app.charged).toEqual(['day 0', 'day 1']);
    },
  );

  it('does not repeat an order whose key is its business id', async () => {
    const app = billing({ key: ({ payload }) => payload });
    await (await startCluster(app)).order('same');
    await (await startCluster(app, days(1))).order('same');

    expect(app.charged).toEqual(['same']);
  });
});

describe('a message that was handled stays suppressed', () => {
  it('when its record has no publish time, like those of earlier releases', async () => {
    const inner = memoryOutbox().effects();
    const store: EffectStore<MemoryOutboxTransaction> = {
      name: inner.name,
      open: () => inner.open(),
      async begin(key, times) {
        const answer = await inner.begin(key, times);
        return answer.kind === 'recorded'
          ? { ...answer, outcome: { version: 1, kind: 'success', messages: [] } }
          : answer;
      },
    };
    const app = billing({ store });
    const cluster = await startCluster(app);
    await cluster.order('a');
    await cluster.resetCursor();

    expect([app.charged, cluster.world.reports.length]).toEqual([['a'], 2]);
  });

  it('when it succeeded as a retry letter, and the original is delivered again', async () => {
    const app = billing({ outcomeOf: ({ attempt }) => (attempt === 1 && isBusy ? retryAfter(minutes(2)) : success()) });
    let isBusy = true;
    const cluster = await startCluster(app);
    await cluster.order('a');
    isBusy = false;
    await cluster.resetCursor();

    expect([app.charged, cluster.world.reports.length]).toEqual([['a'], 3]);
  });

  it.each(['before', 'after'])("when another client's retry letter for it comes %s the original", async (order) => {
    const app = billing({ outcomeOf: () => (isBroken ? poison('broken') : success()) });
    let isBroken = order === 'before';
    const { world, ...cluster } = await startCluster(app);
    await cluster.order('a');
    isBroken = false;
    await world.publish('orders-billing-RETRY', 'a', { properties: foreignLetterProperties(world) });
    await world.clock.advanceBy(minutes(1));
    await cluster.resetCursor();

    expect([app.charged, world.reports.length]).toEqual([['a'], 3]);
  });

  it.each(['handler', 'retry-topic', 'source'] as const)('when its dead letter is redriven via the %s', async (via) => {
    const app = billing({ outcomeOf: () => (isBroken ? poison('broken') : success()) });
    let isBroken = true;
    const cluster = await startCluster(app);
    await cluster.order('a');
    isBroken = false;
    await cluster.resetCursor();
    const result = await cluster.operate(new DeadLetters(cluster.config()).redrive({ via }));

    expect([app.charged, result.completed]).toEqual([['a'], 1]);
  });

  it.each(['retried', 'redriven'])("when another client's retry letter for it is %s later", async (path) => {
    const failures = [poison('broken'), path === 'retried' ? retryAfter(minutes(30)) : poison('broken')];
    const app = billing({ outcomeOf: () => failures.shift() ?? success() });
    const { world, ...cluster } = await startCluster(app);
    await cluster.order('a');
    await world.publish('orders-billing-RETRY', 'a', { properties: foreignLetterProperties(world) });
    await world.clock.advanceBy(minutes(1));
    await cluster.resetCursor();
    await cluster.operate(new DeadLetters(cluster.config()).redrive({ via: 'retry-topic' }));
    await world.clock.advanceBy(minutes(60));

    expect([app.charged, failures]).toEqual([['a'], []]);
  });

  it("when another client's dead letter for it is redriven", async () => {
    const app = billing();
    const { world, ...cluster } = await startCluster(app);
    await cluster.order('a');
    await world.publish('orders-billing-DLQ', 'a', { properties: foreignLetterProperties(world) });
    const result = await cluster.operate(new DeadLetters(cluster.config()).redrive({}));

    expect([app.charged, result.completed]).toEqual([['a'], 1]);
  });

  it('when it has the forwarded publish time of another message, and its retry letter comes last', async () => {
    const failures = [retryAfter(minutes(30))];
    const app = billing({ outcomeOf: () => failures.shift() ?? success() });
    const { world, ...cluster } = await startCluster(app, days(1));
    await world.publish('orders', 'a', { properties: { 'pulsework-first-publish-time': '1' } });
    await world.clock.advanceBy(minutes(1));
    await cluster.resetCursor();
    await world.clock.advanceBy(minutes(60));

    expect([app.charged, world.reports.length]).toEqual([['a'], 3]);
  });

  it('when it is replayed', async () => {
    const app = billing();
    const cluster = await startCluster(app);
    await cluster.order('a');
    const result = await cluster.operate(
      new Messages(cluster.config()).replay({ handler: 'charge', since: new Date(0) }),
    );

    expect([app.charged, result.selected]).toEqual([['a'], 1]);
  });
});
