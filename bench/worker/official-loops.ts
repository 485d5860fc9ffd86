// Hand-written loops on the official client with its default options. They do not wait for acknowledgements.
import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import type * as Official from 'pulsar-client';
import {
  InFlight,
  MAX_PUBLISHES,
  consumerSpans,
  copyOrder,
  outputOf,
  readOrder,
  type Consume,
  type Output,
} from './jobs.js';
import { ProjectLoop, type LoopClient, type ProjectJob } from './project-job.js';
import type { CountingRound } from './round.js';

interface Session {
  readonly client: Official.Client;
  readonly consumer: Official.Consumer;
  readonly topicName: string;
  readonly subscription: string;
  readonly round: CountingRound;
}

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
const clients: Official.Client[] = [];

function loop(run: (session: Session) => Promise<unknown>): Consume {
  return async (serviceUrl, topicName, round) => {
    const client = new (loadOfficialClient().Client)({ serviceUrl });
    clients.push(client);
    const subscription = randomUUID();
    const consumer = await client.subscribe({
      topic: topicName,
      subscription,
      subscriptionType: 'Shared',
      subscriptionInitialPosition: 'Earliest',
    });
    await run({ client, consumer, topicName, subscription, round });
    await consumer.close();
    await client.close();
  };
}

export const acknowledgingOfficialLoop: Consume = loop(async ({ consumer, round }) => {
  let acknowledged: Promise<unknown> | undefined;
  while (!round.isOver) {
    const message = await consumer.receive();
    readOrder(message.getData());
    acknowledged = consumer.acknowledge(message);
    round.count();
  }
  await acknowledged;
});

export const tracedOfficialLoop: Consume = loop(async ({ consumer, topicName, subscription, round }) => {
  const inSpan = consumerSpans(topicName, subscription);
  let acknowledged: Promise<unknown> | undefined;
  while (!round.isOver) {
    const message = await consumer.receive();
    inSpan(message.getProperties(), () => readOrder(message.getData()));
    acknowledged = consumer.acknowledge(message);
    round.count();
  }
  await acknowledged;
});

/** Batches its publishes, which favours this loop over a handler with default options. */
export function projectOfficialLoop(job: ProjectJob): Consume {
  return loop(async ({ client, consumer, ...session }) => {
    const producer = await client.createProducer({
      topic: outputOf(session.topicName),
      blockIfQueueFull: true,
      batchingEnabled: true,
    });
    const calls: LoopClient<Official.Message> = {
      receive: () => consumer.receive(),
      payloadOf: (message) => message.getData(),
      propertiesOf: (message) => message.getProperties(),
      publish: (output) => producer.send(toOfficialMessage(output)),
      acknowledge: (message) => consumer.acknowledge(message),
    };
    await new ProjectLoop(calls, { ...session, ...job }).run();
    await producer.close();
  });
}

export function publishingOfficialLoop(isKeyed: boolean): Consume {
  return loop(async ({ client, consumer, topicName, round }) => {
    const producer = await client.createProducer({ topic: outputOf(topicName), blockIfQueueFull: true });
    const publishes = new InFlight();
    let acknowledged: Promise<unknown> | undefined;
    while (!round.isOver) {
      const message = await consumer.receive();
      const receipt = producer.send(toOfficialMessage(copyOrder(message.getData(), isKeyed)));
      publishes.add(receipt, () => (acknowledged = consumer.acknowledge(message)));
      round.count();
      if (publishes.count >= MAX_PUBLISHES) await publishes.nextEnd();
    }
    await publishes.allEnded();
    await acknowledged;
    await producer.close();
  });
}

function toOfficialMessage({ payload: data, key, properties }: Output): Official.ProducerMessage {
  return key === undefined ? { data, properties } : { data, properties, partitionKey: key };
}
