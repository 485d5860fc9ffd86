// The ping that lets a relay distinguish a lost broker from a failing topic, against a scripted server.
import { expect, it } from 'vitest';
import { wire } from '../../../../../src/wire.js';
import { closedAfterTest } from '../../../../support/closed-after-test.js';
import { WireServer } from '../../../../support/fakes/wire-server.js';

it('a ping ends with the first answer, even if that is a transient error of the topic', async () => {
  const server = closedAfterTest(
    await WireServer.start({
      CONNECT: (_, peer) =>
        peer.send('CONNECTED', {
          serverVersion: 'scripted',
          protocolVersion: 21,
          featureFlags: { supportsGetPartitionedMetadataWithoutAutoCreation: true },
        }),
      PARTITIONED_METADATA: ({ requestId }, peer) =>
        peer.send('PARTITIONED_METADATA_RESPONSE', { requestId, response: 1, error: 1, message: 'bad policies' }),
    }),
  );
  const transport = closedAfterTest(wire({ serviceUrl: server.url, reconnectMinMs: 1, operationTimeoutMs: 2_000 }));

  await expect(transport.ping('persistent://public/default/t')).rejects.toMatchObject({ code: 'BROKER_ERROR' });
  expect(server.received.filter(({ name }) => name === 'PARTITIONED_METADATA')).toHaveLength(1);
});
