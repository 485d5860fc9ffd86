// The consumers that are compared. Each uses its default options, and parses, validates and acknowledges every message.
// The loops do not wait for acknowledgements, which is the fastest way to write them.
import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import type * as Official from 'pulsar-client';
import {
  Runtime,
  defineHandler,
  jsonCodec,
  success,
  topic,
  type HandlerOptions,
  type Plugin,
} from '../../src/index.js';
import { WireClient, wire } from '../../src/wire.js';
import type { Round } from './round.js';
import { Order, QUIET } from './setup.js';

/** Reads a topic with a new subscription until the round is over. */
export type Consume = (serviceUrl: string, topicName: string, round: Round) => Promise<void>;

function validate(bytes: Uint8Array): void {
  Order.parse(JSON.parse(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString()));
}

export const wireLoop: Consume = async (serviceUrl, topicName, round) => {
  const client = new WireClient({ serviceUrl });
  const consumer = await client.subscribe({ topics: [topicName], subscription: randomUUID() });
  const { signal } = new AbortController();
  let acknowledged: Promise<void> | undefined;
  while (!round.isOver) {
    const message = await consumer.receive(signal);
    if (!message?.payload) throw new Error('the subscription ended');
    validate(message.payload);
    acknowledged = consumer.acknowledge([message.id]);
    round.count();
  }
  await acknowledged;
  await client.close();
};

function loadOfficialClient(): typeof Official {
  return createRequire(import.meta.url)(process.env['PULSEWORK_PULSAR_CLIENT'] ?? 'pulsar-client') as typeof Official;
}

export function officialClientProblem(): string | undefined {
  try {
    loadOfficialClient();
    return undefined;
  } catch {
    return 'pulsar-client does not load; run eval "$(scripts/build-pulsar-addon.sh)" first';
  }
}

/** The addon can crash when a client is garbage collected, so closed clients stay referenced. */
const officialClients: Official.Client[] = [];

export const officialLoop: Consume = async (serviceUrl, topicName, round) => {
  const client = new (loadOfficialClient().Client)({ serviceUrl });
  officialClients.push(client);
  const consumer = await client.subscribe({
    topic: topicName,
    subscription: randomUUID(),
    subscriptionType: 'Shared',
    subscriptionInitialPosition: 'Earliest',
  });
  let acknowledged: Promise<unknown> | undefined;
  while (!round.isOver) {
    const message = await consumer.receive();
    validate(message.getData());
    acknowledged = consumer.acknowledge(message);
    round.count();
  }
  await acknowledged;
  await consumer.close();
  await client.close();
};

export function handler(
  options: Pick<HandlerOptions, 'type' | 'ordering'>,
  { publishes = false, codec = jsonCodec, plugins = [] as Plugin[] } = {},
): Consume {
  return async (serviceUrl, topicName, round) => {
    const output = topic(`${topicName}-output`, { payload: Order });
    const definition = defineHandler({
      ...options,
      name: 'worker',
      source: topic(topicName, { payload: Order, codec }),
      subscription: randomUUID(),
      handle: async ({ payload }) => {
        round.count();
        return publishes ? success(output.message(payload)) : success();
      },
    });
    const runtime = await Runtime.start({
      transport: wire({ serviceUrl }),
      handlers: [definition],
      plugins,
      logger: QUIET,
    });
    await round.result;
    await runtime.drain();
  };
}
