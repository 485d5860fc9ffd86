// Retries, shutdowns and cursor resets with producer batches, on a broker that forgets partly acknowledged batches.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { EmbeddedBroker, embedded } from '../../../src/embedded.js';
import {
  defer,
  defineHandler,
  fatal,
  minutes,
  poison,
  retry,
  retryAfter,
  success,
  topic,
  type Delivery,
  type HandlerOptions,
  type Outcome,
  type Runtime,
} from '../../../src/index.js';
import { World } from '../../support/fixtures/runtime-world.js';

let world: World;
let broker: EmbeddedBroker;
let runs: number[];

beforeEach(() => {
  world = new World();
  broker = new EmbeddedBroker({ clock: world.clock, batchIndexAck: false });
  runs = [];
});
afterEach(() => world.end());

const range = (count: number, first = 0): number[] => Array.from({ length: count }, (_, n) => first + n);
const sorted = (values: readonly number[]): number[] => [...values].sort((a, b) => a - b);
const backlog = (): number | undefined => broker.stats('jobs').subscriptions.get('s')?.backlog;
const warnings = () => world.log.filter(({ message }) => message.includes('unfinished producer batches'));

async function publish(values: readonly number[], key?: string): Promise<void> {
  await broker.publishBatch(
    'jobs',
    values.map((n) => ({ payload: Buffer.from(String(n)), properties: {}, key })),
  );
}

/** Starts a worker whose handler takes 100 ms. */
function start(
  options: HandlerOptions = {},
  outcomeOf: (delivery: Delivery) => Outcome = () => success(),
): Promise<Runtime> {
  const handle = async (delivery: Delivery): Promise<Outcome> => {
    runs.push(delivery.payload as number);
    await new Promise<void>((resolve) => world.clock.setTimer(100, resolve));
    return outcomeOf(delivery);
  };
  const handler = defineHandler({ ...options, name: 'jobs', source: topic('jobs'), subscription: 's', handle });
  return world.start({ transport: embedded({ broker }), handlers: [handler] });
}

/** Fails the first run of message 4. */
const failsOnce =
  (failure: Outcome) =>
  ({ payload }: Delivery): Outcome =>
    payload === 4 && runs.filter((n) => n === 4).length === 1 ? failure : success();

it.each([false, true])(
  'a failing message runs maxDeliveries times, and the others in its producer batch run once (retryTopic: %s)',
  async (retryTopic) => {
    const options = { retryTopic, redelivery: { maxDeliveries: 3 } };
    await Promise.all(range(4).map(() => start(options, ({ payload }) => (payload === 4 ? retry('bad') : success()))));
    await publish(range(10));
    await world.clock.advanceBy(minutes(5));
    expect([sorted(runs), backlog()]).toEqual([sorted([...range(10), 4, 4]), 0]);
  },
);

describe('a graceful shutdown', () => {
  it.each([false, true])(
    'warns about a producer batch that needs manual intervention, and leaves it to the next worker (retryTopic: %s)',
    async (retryTopic) => {
      const options = { retryTopic, deadLetter: 'block' } as const;
      const worker = await start(options, failsOnce(poison('bad')));
      await publish(range(10));
      await world.clock.advanceBy(1_000);
      expect(await world.drain(worker)).toEqual({ complete: true, stillRunning: [] });
      expect(runs).toEqual(range(10));
      expect(warnings()).toMatchObject([{ level: 'warn', fields: { batches: 1, messages: 9 } }]);
      await start(options);
      await world.clock.advanceBy(minutes(1));
      expect([runs, backlog()]).toEqual([[...range(10), ...range(10)], 0]);
    },
  );

  it.each<HandlerOptions>([{}, { retryTopic: true }, { type: 'failover' }, { type: 'key-shared', ordering: 'key' }])(
    'finishes the current producer batch and does not start the next one: %j',
    async (options) => {
      const worker = await start(options);
      // A Failover consumer becomes active after a delay.
      await world.clock.advanceBy(5_000);
      await publish(range(100), 'a');
      await publish(range(100, 100), 'a');
      await world.clock.advanceBy(250);
      expect(await world.drain(worker)).toEqual({ complete: true, stillRunning: [] });
      expect(runs).toEqual(range(100));
      await start(options);
      await world.clock.advanceBy(minutes(1));
      expect([runs, backlog(), warnings()]).toEqual([range(200), 0, []]);
    },
  );

  it.each([
    ['waits for a short retry', {}, retryAfter(2_000)],
    ['moves a long retry to the retry topic', { retryTopic: true }, retryAfter(minutes(1))],
    ['moves a deferral to the retry topic', { retryTopic: true }, defer(8_000)],
  ])('%s, so that the next worker does not rerun the rest of the producer batch', async (_, options, failure) => {
    const worker = await start(options, failsOnce(failure));
    await publish(range(50));
    await world.clock.advanceBy(150);
    await world.drain(worker);
    await start(options);
    await world.clock.advanceBy(minutes(2));
    expect([sorted(runs), backlog(), warnings()]).toEqual([sorted([...range(50), 4]), 0, []]);
  });

  it('closes at once with a warning if a message in a producer batch is waiting for a long retry', async () => {
    const worker = await start({}, failsOnce(retryAfter(minutes(1))));
    await publish(range(10));
    await world.clock.advanceBy(150);
    void worker.drain();
    await world.clock.advanceBy(1);
    expect(worker.state).toBe('closed');
    expect(warnings()).toMatchObject([{ fields: { batches: 1, messages: 9 } }]);
  });

  it.each([
    ['stops waiting for retries that keep failing', 10, 'closed', 1],
    ['waits for failing retries that will be dead-lettered in time', 3, 'draining', 0],
  ])('in the middle of a producer batch %s', async (_, maxDeliveries, state, warned) => {
    const worker = await start({ redelivery: { maxDeliveries } }, ({ payload }) =>
      payload === 0 ? success() : retry('bad'),
    );
    await publish(range(16));
    await world.clock.advanceBy(150);
    void worker.drain();
    await world.clock.advanceBy(1_500);
    expect(worker.state).toBe(state);
    await world.clock.advanceBy(5_000);
    expect(warnings()).toHaveLength(warned);
  });

  it('stops partway through a producer batch in time to meet its deadline, and warns', async () => {
    const worker = await start({ concurrency: 1 });
    await publish(range(100));
    await world.clock.advanceBy(50);
    expect(await world.drain(worker, 1_000)).toEqual({ complete: true, stillRunning: [] });
    expect([runs, warnings().length]).toEqual([range(9), 1]);
  });

  it('caused by a fatal outcome does not run the remaining messages of the producer batch', async () => {
    const worker = await start({ concurrency: 1 }, failsOnce(fatal('broken')));
    const closed = expect(worker.closed).rejects.toThrow('broken');
    await publish(range(10));
    await world.clock.advanceBy(minutes(1));
    await closed;
    expect(runs).toEqual(range(5));
    expect(warnings()).toMatchObject([{ fields: { batches: 1, messages: 4 } }]);
  });
});

it('a producer batch interrupted by an unload is redelivered and run in order, including the running message', async () => {
  await start({ type: 'key-shared', ordering: 'key' });
  await publish(range(4), 'a');
  await world.clock.advanceBy(210);
  broker.unload('jobs');
  await world.clock.advanceBy(minutes(1));
  expect([runs, backlog()]).toEqual([[0, 1, 2, 0, 1, 2, 3], 0]);
});

it(
  'the runtime warns about maxUnackedMessagesPerConsumer when pending retries leave 40,000 batched messages unacknowledged',
  { timeout: 180_000 },
  async () => {
    const handle = ({ payload }: Delivery): Outcome => (payload === 0 ? retryAfter(minutes(10)) : success());
    const handler = defineHandler({ name: 'jobs', source: topic('jobs'), subscription: 's', handle });
    await world.start({ transport: embedded({ broker }), handlers: [handler] });
    const warned: number[] = [];
    for (const batches of [39, 1]) {
      for (let batch = 0; batch < batches; batch++) await publish(range(1_000));
      await world.clock.advanceBy(1_000);
      warned.push(world.log.filter(({ message }) => message.includes('maxUnackedMessagesPerConsumer')).length);
    }
    expect(warned).toEqual([0, 1]);
  },
);

it('a paused subscription shuts down with a warning, without finishing its producer batch', async () => {
  const worker = await start({ concurrency: 1 });
  await publish(range(10));
  await world.clock.advanceBy(250);
  worker.subscription('s', 'jobs').pause();
  await world.drain(worker);

  expect([runs, warnings().length]).toEqual([range(3), 1]);
});

it('an ack timeout does not redeliver a message of a producer batch', async () => {
  const handle = async ({ payload }: Delivery): Promise<Outcome> => {
    runs.push(payload as number);
    if (payload === 1) await new Promise<void>((resolve) => world.clock.setTimer(2_500, resolve));
    return success();
  };
  const handlers = [defineHandler({ name: 'jobs', source: 'jobs', subscription: 's', ackTimeoutMs: 1_000, handle })];
  await Promise.all(range(3).map(() => world.start({ transport: embedded({ broker }), handlers })));
  await publish(range(3));
  await world.clock.advanceBy(minutes(1));

  expect([runs, backlog()]).toEqual([range(3), 0]);
});
