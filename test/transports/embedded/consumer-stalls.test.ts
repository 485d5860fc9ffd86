// A runtime on the embedded broker: limits of unacknowledged messages, chunks that cannot be joined, and a full disk.
import { expect, it, onTestFinished } from 'vitest';
import { embedded, type EmbeddedTransport } from '../../../src/embedded.js';
import {
  Runtime,
  bytesCodec,
  defer,
  defineHandler,
  minutes,
  poison,
  seconds,
  success,
  topic,
  type Outcome,
  type ReceivedMessage,
  type SubscriptionType,
} from '../../../src/index.js';
import { FakeClock } from '../../../src/testing.js';
import { DurableWorld } from '../../campaign/durable-kills/durable-world.js';
import { problemLog } from '../../support/problem-log.js';
import { textOf } from '../../support/received.js';

const TOPIC = 'persistent://public/default/t';
const source = topic(TOPIC, { codec: bytesCodec });
const SPEC = {
  type: 'exclusive',
  initialPosition: 'earliest',
  prefetch: 10,
  consumerName: 'c',
  subscription: 'r',
} as const;
const never = new AbortController().signal;

async function start(transport: EmbeddedTransport, outcome: () => Outcome, type: SubscriptionType = 'shared') {
  const { logger, problems } = problemLog();
  const seen: string[] = [];
  const handler = defineHandler({
    ...{ name: 'h', source, subscription: 's', type, ordering: 'none' },
    handle: (delivery) => {
      seen.push(textOf(delivery));
      return outcome();
    },
  });
  const runtime = await Runtime.start({ transport, clock: transport.clock, handlers: [handler], logger });
  const backlog = (): number | undefined => transport.broker.stats(TOPIC).subscriptions.get('s')?.backlog;
  return { runtime, problems, seen, backlog };
}

function chunkSender({ broker }: EmbeddedTransport, totalBytes = 6) {
  const producer = broker.producer({ topic: TOPIC });
  return (uuid: string, index: number) =>
    producer.publish({ payload: Buffer.from(`${uuid}${index}`), key: 'k', properties: {} }, 0, {
      uuid,
      index,
      count: 3,
      totalBytes,
    });
}

async function deadLetters(transport: EmbeddedTransport, count: number): Promise<readonly ReceivedMessage[]> {
  const reader = await transport.subscribe({ ...SPEC, topics: [`${TOPIC}-s-DLQ`] });
  const letters: ReceivedMessage[] = [];
  while (letters.length < count) letters.push((await reader.receive(never))!);
  return letters;
}

it.each(['maxUnackedPerConsumer', 'maxUnackedPerSubscription'])(
  'reaching %s is reported in stalls() within 10 s, and health returns to running once messages are acknowledged',
  async (limit) => {
    const clock = new FakeClock();
    let works = false;
    const { runtime, problems, backlog } = await start(embedded({ clock, options: { [limit]: 10 } }), () =>
      works ? success() : defer(minutes(1)),
    );
    for (let n = 0; n < 30; n++) await runtime.publisher(source).publish(Buffer.of(n));

    await clock.advanceBy(seconds(10));
    expect(runtime.stalls()).toMatchObject([{ kind: 'unacked-limit', topic: TOPIC, subscription: 's' }]);
    expect(problems()).toContain(limit);

    works = true;
    await clock.advanceBy(minutes(1));
    expect([backlog(), runtime.health()[0]?.state]).toEqual([0, 'running']);
  },
);

it.each(['shared', 'key-shared', 'exclusive'] as const)(
  '%s: the chunks of an incomplete message are logged and later dead-lettered, as is a chunk that arrives afterwards',
  async (type) => {
    const clock = new FakeClock();
    const transport = embedded({ clock });
    const { problems, seen, backlog } = await start(transport, () => success(), type);
    const send = chunkSender(transport);
    await send('a', 0);
    await send('a', 1);

    await clock.advanceBy(minutes(1));
    expect(problems()).toContain('2 of 3 chunks');
    expect(backlog()).toBe(2);
    await clock.advanceBy(minutes(4));
    expect(backlog()).toBe(0);
    await send('a', 2);
    await clock.advanceBy(minutes(5));

    expect([seen, backlog()]).toEqual([[], 0]);
    expect((await deadLetters(transport, 2)).map(textOf)).toEqual(['a0a1', 'a2']);
  },
);

it('slow and interleaved chunked messages are handled in order', async () => {
  const clock = new FakeClock();
  const transport = embedded({ clock });
  const { seen } = await start(transport, () => success(), 'key-shared');
  const send = chunkSender(transport);
  const names = 'abcdefghijklmno'.split('');
  for (const index of [0, 1, 2]) {
    for (const name of names) await send(name, index);
    await clock.advanceBy(seconds(90));
  }

  expect(seen).toEqual(names.map((name) => `${name}0${name}1${name}2`));
});

it('a chunk of a message above the size limit is dead-lettered', async () => {
  const clock = new FakeClock();
  const transport = embedded({ clock });
  await start(transport, () => success());
  await chunkSender(transport, 2 ** 27)('a', 0);
  await clock.advanceBy(0);
  const [letter] = await deadLetters(transport, 1);

  expect(JSON.parse(letter!.properties['pulsework-entry']!)).toMatchObject({ uuid: 'a', chunkId: 0 });
});

it.each([19_900, 50_000])(
  "a chunked message of %i bytes is dead-lettered whole when the broker's size limit is 20,000 bytes",
  async (size) => {
    const clock = new FakeClock();
    const transport = embedded({ clock, options: { maxMessageBytes: 20_000 } });
    await start(transport, () => poison('bad'));
    const publisher = await transport.publisher(TOPIC, { chunking: true });
    await publisher.publish({ payload: Buffer.alloc(size, 'x'), properties: {} }, 0);
    await clock.advanceBy(0);

    expect((await deadLetters(transport, 1)).map(textOf)).toEqual(['x'.repeat(size)]);
  },
);

it('a cumulative acknowledgement beyond an unreadable entry fails with NOT_ALLOWED', async () => {
  const transport = embedded({ clock: new FakeClock() });
  const subscription = await transport.subscribe({ ...SPEC, topics: [TOPIC] });
  await chunkSender(transport, 2 ** 27)('a', 0);
  await (await transport.publisher(TOPIC)).publish({ payload: null, properties: {} }, 0);
  const behind = await subscription.receive(never);

  await expect(subscription.acknowledgeCumulative(behind!.id)).rejects.toMatchObject({ code: 'NOT_ALLOWED' });
  expect(subscription.backlog()).toBe(2);
});

it.each(['a handler', 'the application'])(
  'health is degraded with the reason "disk is full" when %s publishes to a broker whose disk is full',
  async (who) => {
    const world = new DurableWorld({});
    onTestFinished(() => world.end());
    // The store commits in real turns of the event loop.
    const pass = async (count: number): Promise<void> => {
      for (let second = 0; second < count; second++) {
        await world.clock.advanceBy(seconds(1));
        await world.transport.broker.written()?.catch(() => undefined);
      }
    };
    const out = topic('out', { codec: bytesCodec });
    const large = Buffer.alloc(1_000_000);
    await world.transport.publisher('out', { initialSubscription: 's' });
    const { runtime, problems, backlog } = await start(world.transport, () => success(out.message(large)));
    world.database?.pragma('max_page_count = 100');
    if (who === 'a handler') await runtime.publisher(source).publish(Buffer.of(1));
    else {
      await runtime
        .publisher(out)
        .publish(large)
        .catch(() => undefined);
    }

    await pass(10);
    expect(runtime.health()[0]).toMatchObject({
      state: 'degraded',
      reason: expect.stringContaining('disk is full') as string,
    });
    expect(problems()).toContain('disk is full');

    world.database?.pragma('max_page_count = 100000');
    await pass(120);
    expect([backlog(), runtime.health()[0]?.state]).toEqual([0, 'running']);
  },
);
