// Each cluster numbers a topic's schema versions in its own way.
import { expect, it } from 'vitest';
import { encodeSend } from '../../../../../src/pulsar/client/protocol/frames.js';
import { closedAfterTest } from '../../../../support/closed-after-test.js';
import { TOPIC, never, startSubscription } from '../../../../support/fakes/scripted-consumer.js';
import { WireServer, messageFrame, sectionOf, type Script } from '../../../../support/fakes/wire-server.js';

const schemaVersion = Buffer.alloc(8);
const registry = (name: string): Script => ({
  GET_SCHEMA: ({ requestId }, peer) =>
    peer.send('GET_SCHEMA_RESPONSE', {
      requestId,
      schemaVersion,
      schema: { name, type: 4, schemaData: Buffer.from(name) },
    }),
});

it('the schema of a message comes from the cluster that delivered it, before and after a migration', async () => {
  const next = closedAfterTest(await WireServer.start(registry('new')));
  const { client, server, subscription, consumerId } = await startSubscription({}, registry('old'));
  const deliver = (from: WireServer) => {
    const section = sectionOf(
      encodeSend(
        { producerId: 0, sequenceId: 0 },
        { producerName: 'p', sequenceId: 0, publishTime: 1, schemaVersion },
        Buffer.from('x'),
      ),
    );
    from.peers.at(-1)?.raw(messageFrame({ consumerId, messageId: { ledgerId: 1, entryId: 0 } }, section));
    return subscription.receive(never);
  };

  const before = await deliver(server);
  server.peers.at(-1)?.send('TOPIC_MIGRATED', { resourceId: consumerId, resourceType: 1, brokerServiceUrl: next.url });
  server.peers.at(-1)?.send('CLOSE_CONSUMER', { consumerId, requestId: -1 });
  await next.command('FLOW');
  const after = await deliver(next);

  const schemas = [before?.schemaVersion, after?.schemaVersion, undefined].map((version) =>
    client.topicSchema(TOPIC, version),
  );
  expect(await Promise.all(schemas)).toMatchObject([
    { definition: 'old' },
    { definition: 'new' },
    { definition: 'new' },
  ]);
  expect(await next.command('GET_SCHEMA')).toMatchObject({ schemaVersion });
});
