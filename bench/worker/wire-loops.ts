// Hand-written loops on `WireClient` with its default options. They do not wait for acknowledgements, which is the
// fastest way to write them.
import { randomUUID } from 'node:crypto';
import type { MessageId, ReceivedMessage } from '../../src/index.js';
import type { WireClient, WireConsumer, WirePublisherOptions } from '../../src/wire.js';
import { loadEntryPoint, type Build } from '../harness/builds.js';
import {
  InFlight,
  MAX_PUBLISHES,
  MAX_TRANSACTIONS,
  TRANSACTION_SIZE,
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
  readonly client: WireClient;
  readonly consumer: WireConsumer;
  readonly topicName: string;
  readonly subscription: string;
  readonly round: CountingRound;
}

const { signal } = new AbortController();

function loop(run: (session: Session) => Promise<unknown>, build: Build = 'this build'): Consume {
  return async (serviceUrl, topicName, round) => {
    const client = new (await loadEntryPoint('wire', build)).WireClient({ serviceUrl });
    const subscription = randomUUID();
    const consumer = await client.subscribe({ topics: [topicName], subscription });
    await run({ client, consumer, topicName, subscription, round });
    await client.close();
  };
}

function checked(message: ReceivedMessage | undefined): ReceivedMessage & { readonly payload: Uint8Array } {
  if (!message?.payload) throw new Error('the subscription ended');
  return message as ReceivedMessage & { readonly payload: Uint8Array };
}

export function acknowledgingWireLoop(build: Build): Consume {
  return loop(async ({ consumer, round }) => {
    let acknowledged: Promise<void> | undefined;
    while (!round.isOver) {
      const { id, payload } = checked(await consumer.receive(signal));
      readOrder(payload);
      acknowledged = consumer.acknowledge([id]);
      round.count();
    }
    await acknowledged;
  }, build);
}

export const tracedWireLoop: Consume = loop(async ({ consumer, topicName, subscription, round }) => {
  const inSpan = consumerSpans(topicName, subscription);
  let acknowledged: Promise<void> | undefined;
  while (!round.isOver) {
    const { id, payload, properties } = checked(await consumer.receive(signal));
    inSpan(properties, () => readOrder(payload));
    acknowledged = consumer.acknowledge([id]);
    round.count();
  }
  await acknowledged;
});

export function publishingWireLoop(isKeyed: boolean, options: WirePublisherOptions = {}): Consume {
  return loop(async ({ client, consumer, topicName, round }) => {
    const publisher = await client.publisher(outputOf(topicName), options);
    const publishes = new InFlight();
    let acknowledged: Promise<void> | undefined;
    while (!round.isOver) {
      const { id, payload } = checked(await consumer.receive(signal));
      const receipt = publisher.publish(copyOrder(payload, isKeyed));
      publishes.add(receipt, () => (acknowledged = consumer.acknowledge([id])));
      round.count();
      if (publishes.count >= MAX_PUBLISHES) await publishes.nextEnd();
    }
    await publishes.allEnded();
    await acknowledged;
  });
}

/** Does not batch its publishes, like a handler with default options. */
export function projectWireLoop(job: ProjectJob): Consume {
  return loop(async ({ client, consumer, ...session }) => {
    const publisher = await client.publisher(outputOf(session.topicName), { batching: false });
    const calls: LoopClient<ReceivedMessage | undefined> = {
      receive: () => consumer.receive(signal),
      payloadOf: (message) => checked(message).payload,
      propertiesOf: (message) => checked(message).properties,
      publish: (output) => publisher.publish(output),
      acknowledge: (message) => consumer.acknowledge([checked(message).id]),
    };
    await new ProjectLoop(calls, { ...session, ...job }).run();
  });
}

export function transactionalWireLoop(isKeyed: boolean): Consume {
  return loop(async ({ client, consumer, topicName, round }) => {
    const publisher = await client.publisher(outputOf(topicName));
    const commit = async (ids: readonly MessageId[], outputs: readonly Output[]): Promise<void> => {
      const transaction = await client.newTransaction();
      const where = { transaction };
      await Promise.all(outputs.map((output) => publisher.publish(output, undefined, where)));
      await consumer.acknowledge(ids, where);
      await transaction.commit();
    };
    const transactions = new InFlight();
    while (!round.isOver) {
      const ids: MessageId[] = [];
      const outputs: Output[] = [];
      while (ids.length < TRANSACTION_SIZE) {
        const { id, payload } = checked(await consumer.receive(signal));
        ids.push(id);
        outputs.push(copyOrder(payload, isKeyed));
        round.count();
      }
      transactions.add(commit(ids, outputs));
      if (transactions.count >= MAX_TRANSACTIONS) await transactions.nextEnd();
    }
    await transactions.allEnded();
  });
}
