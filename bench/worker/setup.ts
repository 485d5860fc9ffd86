// The topics and links of the worker benchmarks. The parent creates each one once, and the variants find it in the
// environment.
import { z } from 'zod';
import { avroCodec } from '../../src/avro.js';
import { consoleLogger, jsonCodec, type Codec } from '../../src/index.js';
import { WireClient } from '../../src/wire.js';
import { prepareBroker, prepareTransactionalBroker, requiredVariable } from '../wire/wire-broker.js';
import { newTopic } from '../wire/wire-load.js';
import { startDelayedLink } from './delayed-link.js';

export const Order = z.object({ id: z.string(), cents: z.number(), note: z.string() });

/** The default logger, without its start and shutdown lines. */
export const QUIET = consoleLogger({ level: 'warn' });

export interface BrokerChoice {
  /** Whether to use the broker that has transactions. */
  readonly transactions?: boolean;
}

export interface Backlog extends BrokerChoice {
  readonly messages: number;
  /** Batches hold 100 messages. */
  readonly batched: boolean;
  /** Whether messages have one of 1,000 keys. A batch has a single key, as Key_Shared requires. */
  readonly keyed: boolean;
  /** Whether orders are written with an Avro schema instead of as plain JSON. */
  readonly avro?: boolean;
}

const AVRO_ORDER = avroCodec(Order, { name: 'Order' });
const BATCH_SIZE = 100;
const KEYS = 1_000;
const BURST = 2_000;

export function serviceUrlOf(eachWayMs: number, broker: BrokerChoice = {}): string {
  return requiredVariable(linkVariable(eachWayMs, broker));
}

function codecOf({ avro = false }: Backlog): Codec {
  return avro ? AVRO_ORDER : jsonCodec;
}

export function topicOf(backlog: Backlog): string {
  return requiredVariable(topicVariable(backlog));
}

/** Starts the broker and the link to it. Returns the reason if the broker cannot run. */
export async function prepareLink(eachWayMs: number, broker: BrokerChoice = {}): Promise<string | undefined> {
  const missing = await (broker.transactions === true ? prepareTransactionalBroker() : prepareBroker());
  if (missing !== undefined) return missing;
  const brokerUrl = serviceUrlOf(0, broker);
  process.env[linkVariable(eachWayMs, broker)] ??= await startDelayedLink(brokerUrl, eachWayMs, newTopic());
  return undefined;
}

export async function prepareBacklog(backlog: Backlog): Promise<undefined> {
  if (process.env[topicVariable(backlog)] !== undefined) return;
  const topic = newTopic();
  await publishOrders(topic, backlog);
  process.env[topicVariable(backlog)] = topic;
}

/** Publishes orders of 190 bytes, and retains them for later subscriptions. */
export async function publishOrders(topic: string, backlog: Backlog): Promise<void> {
  const { messages, batched, keyed } = backlog;
  const codec = codecOf(backlog);
  const client = new WireClient({ serviceUrl: serviceUrlOf(0, backlog) });
  await (await client.subscribe({ topics: [topic], subscription: 'keeper', prefetch: 1 })).close();
  const publisher = await client.publisher(topic, {
    schema: codec.pulsar?.schema,
    batching: batched && { maxMessages: BATCH_SIZE },
  });
  const publish = (n: number): Promise<unknown> => {
    const order = { id: `o-${String(n).padStart(7, '0')}`, cents: 10 + (n % 90), note: 'x'.repeat(151) };
    const key = keyed ? `key-${Math.floor(batched ? n / BATCH_SIZE : n) % KEYS}` : undefined;
    return publisher.publish({ payload: codec.encode(order), key, properties: {} });
  };
  for (let first = 0; first < messages; first += BURST) {
    await Promise.all(Array.from({ length: Math.min(BURST, messages - first) }, (_, n) => publish(first + n)));
  }
  await client.close();
}

function linkVariable(eachWayMs: number, { transactions = false }: BrokerChoice): string {
  const direct = transactions ? 'PULSEWORK_BENCH_TRANSACTIONS_URL' : 'PULSEWORK_BENCH_URL';
  return eachWayMs === 0 ? direct : `${direct}_${eachWayMs}`;
}

function topicVariable({ messages, batched, keyed, avro = false, transactions = false }: Backlog): string {
  return `PULSEWORK_BENCH_TOPIC_${messages}_${batched}_${keyed}_${avro}_${transactions}`;
}
