// The frames that the Java client and the wire client send to a real broker for the same operations.
import { expect } from 'vitest';
import { WireClient } from '../../../src/wire.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { frameDifferences } from '../../support/servers/real-pulsar/frames/frame-differences.js';
import { startFrameRecorder } from '../../support/servers/real-pulsar/frames/frame-recorder.js';
import {
  SCENARIOS,
  ScenarioClient,
  runJavaScenarios,
} from '../../support/servers/real-pulsar/frames/frame-scenarios.js';
import { needsClient, test } from '../../support/servers/real-pulsar/integration-test.js';

/** By reason. Each line has Java's value, then the wire client's. A difference in only one scenario names it. */
const INTENDED_DIFFERENCES: Record<string, string[]> = {
  'Java writes the default of the protocol, which the broker also assumes for an absent field.': [
    'PARTITIONED_METADATA.metadataAutoCreationEnabled: true / absent',
    'PRODUCER.encrypted: false / absent',
    'SEND.batch.partitionKeyB64Encoded: false / absent',
    'SEND.metadata.partitionKeyB64Encoded: false / absent',
    'SUBSCRIBE.durable: true / absent',
    'SUBSCRIBE.forceTopicCreation: true / absent',
    'SUBSCRIBE.keySharedMeta.allowOutOfOrderDelivery: false / absent (keyShared)',
    'SUBSCRIBE.priorityLevel: 0 / absent',
    'SUBSCRIBE.readCompacted: false / absent',
    'SUBSCRIBE.startMessageId.batchIndex: -1 / absent',
  ],
  'Without authentication, there are no credentials to send.': [
    'CONNECT.authData: 0x / absent',
    'CONNECT.authMethodName: "none" / absent',
  ],
  'Each client announces its own features. Java sends one field that the wire client does not define.': [
    'CONNECT.featureFlags.supportsGetPartitionedMetadataWithoutAutoCreation: true / absent',
    'CONNECT.featureFlags.supportsPartialProducer: true / absent',
    'CONNECT.featureFlags.supportsTopicWatchers: absent / true',
    'CONNECT.unknownBytes: 2 / 0',
  ],
  'Java sends two fields of Pulsar 5 that the wire client does not define: auto_produce_bytes and consumer_instance_id.':
    ['PRODUCER.unknownBytes: 2 / 0', 'SUBSCRIBE.unknownBytes: 40 / 0 (failover)'],
  'Any producer may later join a transaction, and Pulsar 3 needs to know in advance.': [
    'PRODUCER.txnEnabled: false / true',
  ],
  'The sequence id of a key-based batch is already its highest one.': [
    'SEND.highestSequenceId: 2 / absent (keyBatch)',
    'SEND.metadata.highestSequenceId: 2 / absent (keyBatch)',
  ],
  'Every entry states its size. Java leaves it out of an uncompressed batch.': [
    'SEND.metadata.uncompressedSize: absent / 46',
  ],
  'A producer with a fixed name would otherwise repeat its chunk ids after a restart.': [
    'SEND.metadata.uuid: "p-0" / "p-0-RANDOM" (chunks)',
  ],
  'Only Exclusive and Failover subscriptions use the epoch.': ['SUBSCRIBE.consumerEpoch: 0 / absent'],
  "The name identifies the client in a topic's statistics.": [
    'SUBSCRIBE.subscription: "reader-RANDOM" / "pulsework-reader-RANDOM"',
  ],
  'An ack set always comes with the size of its batch.': ['ACK.messageId.batchSize: absent / 3 (keyShared)'],
  'A seek to a receipt from inside a batch also excludes the earlier messages of the batch.': [
    'SEEK.messageId.ackSet: absent / 4 (seekToId)',
  ],
};

test("the wire client's frames differ from Java's only as intended", async ({ pulsar, skip }) => {
  await needsClient('java', skip);
  const record = async () => ({
    ...closedAfterTest(await startFrameRecorder(pulsar.serviceUrl)),
    topic: pulsar.newTopic(),
  });
  const runs = await Promise.all(
    Object.entries(SCENARIOS).map(async ([name, run]) => ({ name, run, java: await record(), wire: await record() })),
  );

  for (const { run, wire } of runs) {
    const client = closedAfterTest(new WireClient({ serviceUrl: wire.serviceUrl }));
    await run(new ScenarioClient(client, wire.topic));
    await client.close();
  }
  await runJavaScenarios(runs.flatMap(({ name, java }) => [name, java.serviceUrl, java.topic]));

  const differences = new Map<string, string>();
  for (const { name, java, wire } of runs) {
    for (const line of new Set(frameDifferences(java, wire))) {
      differences.set(line, differences.has(line) ? line : `${line} (${name})`);
    }
  }
  expect([...differences.values()].sort()).toEqual(Object.values(INTENDED_DIFFERENCES).flat().sort());
});
