// The adapter for the official client when calls overlap: arrivals during a reconnect, failed seeks, and closes during
// other calls.
import {
  Runtime,
  defineHandler,
  fixedBackoff,
  retry,
  success,
  type MessageId,
  type Outcome,
  type SubscriptionState,
} from 'pulsework';
import { pulsar } from 'pulsework/pulsar';
import { FakeClock } from 'pulsework/testing';
import { expect, it, onTestFinished } from 'vitest';
import { CONNECTION_POLL_INTERVAL_MS } from '../../../../../src/pulsar/official/pulsar-subscription.js';
import { SILENT, message, specOf } from '../../../../support/pulsar-client/message-kit.js';
import { ScriptedClient, moduleWithClient, turn } from '../../../../support/pulsar-client/scripted-client.js';
import { textOf } from '../../../../support/received.js';

const TOPIC = 'persistent://public/default/t';
const forever = new AbortController().signal;

function world() {
  const client = new ScriptedClient();
  const clock = new FakeClock();
  const transport = pulsar({ serviceUrl: 'pulsar://localhost:6650', module: moduleWithClient(client), clock });
  onTestFinished(async () => {
    client.finishCloses();
    await transport.close();
  });
  return { client, clock, transport };
}

async function subscribed() {
  const { client, clock, transport } = world();
  const subscription = await transport.subscribe(specOf(TOPIC));
  const states: string[] = [];
  subscription.onState(({ state, connection }: SubscriptionState) => void states.push(`${state} ${connection}`));
  const take = async (): Promise<string> => {
    const received = await subscription.receive(forever);
    return received === undefined ? 'the end' : `${textOf(received)} ${received.connection}`;
  };
  return { client, consumer: client.consumers[0]!, clock, transport, subscription, states, take };
}

type OutcomeOf = (payload: unknown, attempt: number) => Outcome | Promise<Outcome>;

async function running(outcomeOf: OutcomeOf = () => success(), concurrency = 1) {
  const { client, clock, transport } = world();
  const runs: unknown[] = [];
  const handler = defineHandler({
    name: 'h',
    source: TOPIC,
    subscription: 's',
    concurrency,
    redelivery: { maxDeliveries: 9, backoff: fixedBackoff(10) },
    handle: ({ payload, attempt }) => {
      runs.push(attempt === 1 ? payload : `${String(payload)}:${attempt}`);
      return outcomeOf(payload, attempt);
    },
  });
  const starting = Runtime.start({ transport, clock, logger: SILENT, handlers: [handler] });
  await turn();
  await clock.advanceBy(0);
  const runtime = await starting;
  return { client, clock, runs, runtime, consumer: client.consumers.find(({ config }) => config.topic === TOPIC)! };
}

it('the adapter calls receive only while a concurrency slot is free (R2)', async () => {
  let end: () => void = () => undefined;
  const ended = new Promise<void>((resolve) => (end = resolve));
  const { client, consumer, runs, runtime } = await running(() => ended.then(() => success()));
  await consumer.deliver(1, '1');
  expect([runs, consumer.receives.open.length]).toEqual([[1], 0]);
  end();
  await turn();
  expect(consumer.receives.open).toHaveLength(1);
  client.finishCloses();
  await runtime.drain();
});

it('the attempt number keeps rising when a reconnect resets the redelivery count, and is never below the redelivery count plus one (R5)', async () => {
  const { client, clock, consumer, runs, runtime } = await running((_, attempt) => (attempt < 2 ? retry() : success()));
  await consumer.deliver(1, '1');
  consumer.connected = false;
  await clock.advanceBy(CONNECTION_POLL_INTERVAL_MS);
  consumer.connected = true;
  await consumer.deliver(1, '1');
  await consumer.deliver(2, '2', 3);
  expect(runs).toEqual([1, '1:2', '2:4']);
  client.finishCloses();
  await runtime.drain();
});

it('a message that arrives before the adapter notices a reconnect is still handled and acknowledged (R7)', async () => {
  const { client, clock, consumer, runs, runtime } = await running();
  consumer.connected = false;
  await clock.advanceBy(CONNECTION_POLL_INTERVAL_MS);
  consumer.connected = true;
  await consumer.deliver(1, '1');
  expect(runs).toEqual([1]);
  expect(consumer.acknowledged).toEqual(['(1,1,-1,-1)']);
  client.finishCloses();
  await runtime.drain();
});

it('a message that is redelivered while its handler is running is handled once and acknowledged once (R7)', async () => {
  let end: () => void = () => undefined;
  const ended = new Promise<void>((resolve) => (end = resolve));
  const { client, clock, consumer, runs, runtime } = await running(() => ended.then(() => success()), 2);
  await consumer.deliver(1, '1');
  consumer.connected = false;
  await clock.advanceBy(CONNECTION_POLL_INTERVAL_MS);
  consumer.connected = true;
  await consumer.deliver(1, '1');
  end();
  await turn();
  expect([runs, consumer.acknowledged]).toEqual([[1], ['(1,1,-1,-1)']]);
  client.finishCloses();
  await runtime.drain();
});

it('a message that arrives while the consumer is disconnected is discarded, and its redelivered copy is received (R7)', async () => {
  const { consumer, states, take } = await subscribed();
  const taking = take();
  await turn();
  consumer.connected = false;
  await consumer.deliver(1, 'a');
  consumer.connected = true;
  await consumer.deliver(1, 'a');
  expect([await taking, states]).toEqual(['a 2', ['connected 1', 'lost 1', 'connected 2']]);
});

it('a queued nack is dropped when its message is redelivered or the connection is lost (R7)', async () => {
  const { consumer, clock, subscription, take } = await subscribed();
  const ids: Parameters<typeof subscription.redeliver>[0][number][] = [];
  for (const entry of [1, 2, 3, 4]) {
    const taking = subscription.receive(forever);
    await turn();
    await consumer.deliver(entry, String(entry));
    ids.push((await taking)!.id);
  }
  const asked = subscription.redeliver([ids[0]!, ids[1]!, ids[2]!]);
  const again = take();
  await turn();
  await consumer.deliver(1, 'again');
  await subscription.acknowledge([ids[1]!]);
  await clock.advanceBy(0);
  await asked;
  expect([await again, consumer.nacked]).toEqual(['again 1', ['(1,3,-1,-1)']]);
  const late = subscription.redeliver([ids[3]!]);
  consumer.connected = false;
  await clock.advanceBy(CONNECTION_POLL_INTERVAL_MS);
  consumer.connected = true;
  await clock.advanceBy(1_000);
  await late;
  expect(consumer.nacked).toEqual(['(1,3,-1,-1)']);
});

/** A Failover subscription that has received two messages, each given as its entry and batch index. */
async function failoverHolding(...positions: (readonly [number, number])[]) {
  const { client, clock, transport } = world();
  const subscription = await transport.subscribe(specOf(TOPIC, { type: 'failover' }));
  const consumer = client.consumers[0]!;
  const ids: MessageId[] = [];
  for (const [entry, batchIndex] of positions) {
    const taking = subscription.receive(forever);
    await turn();
    await consumer.deliver(entry, 'a', 0, batchIndex);
    ids.push((await taking)!.id);
  }
  return { clock, subscription, consumer, first: ids[0]!, second: ids[1]! };
}

it('on Failover, acknowledging one message does not cancel the queued nack of another', async () => {
  const { clock, subscription, consumer, first, second } = await failoverHolding([1, -1], [2, -1]);
  const asked = subscription.redeliver([second]);
  await subscription.acknowledge([first]);
  await clock.advanceBy(0);
  await asked;
  expect(consumer.nacked).toHaveLength(1);
});

it('on Failover, a batched message can still be acknowledged after a nack', async () => {
  const { clock, subscription, consumer, first, second } = await failoverHolding([1, 0], [1, 1]);
  const asked = subscription.redeliver([second]);
  await clock.advanceBy(0);
  await asked;
  await subscription.acknowledge([first]);
  expect(consumer.acknowledged).toEqual(['(1,1,-1,0)']);
});

it('a nack is not sent if the consumer has reconnected twice since the message was delivered', async () => {
  const { consumer, clock, subscription } = await subscribed();
  const taking = subscription.receive(forever);
  await turn();
  await consumer.deliver(1, 'elsewhere');
  const { id } = (await taking)!;
  for (const connected of [false, true, false, true]) {
    consumer.connected = connected;
    await clock.advanceBy(CONNECTION_POLL_INTERVAL_MS);
  }
  const asked = subscription.redeliver([id]);
  await clock.advanceBy(1_000);
  await asked;
  expect(consumer.nacked).toEqual([]);
});

it('a message whose ack the client rejected can still be acknowledged or nacked', async () => {
  const { consumer, clock, subscription } = await subscribed();
  const ids: Parameters<typeof subscription.redeliver>[0][number][] = [];
  for (const entry of [1, 2]) {
    const taking = subscription.receive(forever);
    await turn();
    await consumer.deliver(entry, String(entry));
    ids.push((await taking)!.id);
  }
  const takes = consumer.acknowledgeId.bind(consumer);
  consumer.acknowledgeId = () => Promise.reject(new Error('Failed to acknowledge: Disconnected'));
  await expect(subscription.acknowledge(ids)).rejects.toThrow('acknowledging on');
  consumer.acknowledgeId = takes;
  await subscription.acknowledge([ids[0]!]);
  const asked = subscription.redeliver(ids);
  await clock.advanceBy(0);
  await asked;
  expect([consumer.acknowledged, consumer.nacked]).toEqual([['(1,1,-1,-1)'], ['(1,2,-1,-1)']]);
});

it('a message that is redelivered while its ack is in flight can still be nacked', async () => {
  const { consumer, clock, subscription } = await subscribed();
  const taking = subscription.receive(forever);
  await turn();
  await consumer.deliver(1, 'a');
  const { id } = (await taking)!;
  let taken: () => void = () => undefined;
  consumer.acknowledgeId = () => new Promise((resolve) => (taken = () => resolve(null)));
  const acknowledging = subscription.acknowledge([id]);
  const again = subscription.receive(forever);
  await turn();
  await consumer.deliver(1, 'a');
  await again;
  taken();
  await acknowledging;
  const asked = subscription.redeliver([id]);
  await clock.advanceBy(0);
  await asked;
  expect(consumer.nacked).toEqual(['(1,1,-1,-1)']);
});

it('a message that arrives during a seek without a disconnect is received once the seek completes, with the new connection number', async () => {
  const { consumer, subscription, states, take } = await subscribed();
  const taking = take();
  const seeking = subscription.seek('earliest');
  await turn();
  await consumer.deliver(1, 'a');
  states.push('a came');
  consumer.seeks.open[0]!.resolve(null);
  await seeking;
  expect([await taking, states]).toEqual(['a 2', ['connected 1', 'a came', 'lost 1', 'connected 2']]);
});

it('a message that arrives during a seek is discarded if the broker then disconnects the consumer', async () => {
  const { consumer, clock, subscription, take } = await subscribed();
  const taking = take();
  const seeking = subscription.seek('latest');
  await turn();
  await consumer.deliver(1, 'before');
  consumer.connected = false;
  await clock.advanceBy(CONNECTION_POLL_INTERVAL_MS);
  consumer.connected = true;
  await consumer.deliver(2, 'after');
  consumer.seeks.open[0]!.resolve(null);
  await seeking;
  expect(await taking).toBe('after 2');
});

it('after a failed seek, queued messages are still received, earlier ones can be nacked and no disconnect is reported', async () => {
  const { consumer, clock, subscription, states, take } = await subscribed();
  const taking = subscription.receive(forever);
  await turn();
  await consumer.deliver(1, 'taken');
  const { id } = (await taking)!;
  await subscription.receive(AbortSignal.abort());
  const ended = new AbortController();
  const waiting = subscription.receive(ended.signal);
  await turn();
  ended.abort();
  await waiting;
  await consumer.deliver(2, 'queued');
  const seeking = subscription.seek('earliest');
  await turn();
  consumer.seeks.open[0]!.reject(new Error('Failed to seek message by id: TimeOut'));
  await expect(seeking).rejects.toMatchObject({ code: 'CONNECTION_LOST', retriable: true });
  expect(await take()).toBe('queued 1');
  const asked = subscription.redeliver([id]);
  await clock.advanceBy(0);
  await asked;
  expect([consumer.nacked, states]).toEqual([['(1,1,-1,-1)'], ['connected 1']]);
});

it('concurrent seeks reach the client one at a time', async () => {
  const { consumer, subscription } = await subscribed();
  const seeks = Promise.allSettled([subscription.seek('earliest'), subscription.seek('latest')]);
  await turn();
  expect(consumer.seeks.open).toHaveLength(1);
  consumer.seeks.open[0]!.reject(new Error('Failed to seek message by id: TimeOut'));
  await turn();
  consumer.seeks.open[1]!.resolve(null);
  expect((await seeks).map(({ status }) => status)).toEqual(['rejected', 'fulfilled']);
});

it('the client closes only after all its consumers and producers have closed (R1)', async () => {
  const { client, consumer, transport, subscription } = await subscribed();
  const publisher = await transport.publisher(TOPIC);
  const producer = client.producers[0]!;
  const closing = [subscription.close(), subscription.close(), publisher.close(), transport.close(), transport.close()];
  await turn();
  producer.flushes.open[0]!.resolve(null);
  await turn();
  expect([consumer, producer, client].map(({ closes }) => closes.open.length)).toEqual([1, 1, 0]);
  producer.closes.open[0]!.resolve(null);
  await turn();
  expect(client.closes.open).toEqual([]);
  consumer.closes.open[0]!.resolve(null);
  await turn();
  client.closes.open[0]!.resolve(null);
  await Promise.all(closing);
  expect(client.closes.open).toHaveLength(1);
});

it('subscribe() and publisher() calls that finish after the transport closes fail with ALREADY_CLOSED and close what they opened (R1)', async () => {
  const client = new ScriptedClient();
  const transport = pulsar({ client, module: moduleWithClient(client), clock: new FakeClock() });
  let open: () => void = () => undefined;
  client.opens = new Promise<void>((resolve) => (open = resolve));
  const opening = [transport.subscribe(specOf(TOPIC)), transport.publisher(TOPIC)];
  const codes = opening.map((one) => one.catch((error: unknown) => (error as { readonly code: string }).code));
  await turn();
  await transport.close();
  open();
  await turn();
  client.producers[0]!.flushes.open[0]!.resolve(null);
  await turn();
  for (const { closes } of [client.consumers[0]!, client.producers[0]!]) closes.open[0]!.resolve(null);
  expect(await Promise.all(codes)).toEqual(['ALREADY_CLOSED', 'ALREADY_CLOSED']);
});

it('close ends a pending receive, drops later messages and rejects later calls (R2)', async () => {
  const { consumer, subscription, take } = await subscribed();
  const taking = take();
  await turn();
  const closing = subscription.close();
  await consumer.deliver(1, 'late');
  consumer.closes.open[0]!.resolve(null);
  await closing;
  expect([await taking, await take(), consumer.acknowledged]).toEqual(['the end', 'the end', []]);
  const id = { ledgerId: 1, entryId: 1, partition: -1, batchIndex: -1, batchSize: 0, topic: TOPIC };
  for (const call of [subscription.acknowledge([id]), subscription.redeliver([id]), subscription.seek('earliest')]) {
    await expect(call).rejects.toMatchObject({ code: 'ALREADY_CLOSED' });
  }
});

it('a producer closes even if its flush fails (R1)', async () => {
  const { client, transport } = world();
  const publisher = await transport.publisher(TOPIC);
  const closing = publisher.close();
  await turn();
  client.producers[0]!.flushes.open[0]!.reject(new Error('Failed to flush producer: TimeOut'));
  await turn();
  client.producers[0]!.closes.open[0]!.resolve(null);
  await expect(closing).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
});

it('a send that throws synchronously frees its pending message slot (R3)', async () => {
  const client = new ScriptedClient();
  const transport = pulsar({ client, module: moduleWithClient(client), clock: new FakeClock(), maxPendingMessages: 1 });
  const publisher = await transport.publisher(TOPIC);
  const producer = client.producers[0]!;
  const sending = ['a', 'b', 'c'].map((text, i) => publisher.publish(message(text), i));
  const settled = Promise.allSettled(sending);
  await turn();
  producer.throwsNext = new Error('Illegal invocation');
  producer.sends.open[0]!.reject(new Error('Failed to send message: NotConnected'));
  await turn();
  producer.sends.open[1]!.reject(new Error('Failed to send message: MessageTooBig'));
  const codes = (await settled).map((one) => (one as PromiseRejectedResult).reason as { readonly code: string });
  expect(codes.map(({ code }) => code)).toEqual(['CONNECTION_LOST', 'BROKER_ERROR', 'MESSAGE_TOO_LARGE']);
});

it('a prefetch beyond 32 bits is clamped instead of overflowing to 0 (R3)', async () => {
  const { client, transport } = world();
  await transport.subscribe(specOf(TOPIC, { prefetch: 2 ** 32 }));
  expect(client.consumers[0]!.config.receiverQueueSize).toBe(2 ** 31 - 1);
});

it.each([undefined, 5, [null], ['b']])('acknowledge and redeliver reject %j with MESSAGE_ID_INVALID', async (wrong) => {
  const { subscription } = await subscribed();
  const refused = { code: 'MESSAGE_ID_INVALID' };
  await expect(subscription.acknowledge(wrong as never)).rejects.toMatchObject(refused);
  await expect(subscription.redeliver(wrong as never)).rejects.toMatchObject(refused);
});

it('receive without a signal fails with CONFIGURATION_INVALID', async () => {
  const { subscription } = await subscribed();
  await expect(subscription.receive(undefined as never)).rejects.toMatchObject({ code: 'CONFIGURATION_INVALID' });
});
