// How the development server names a batch that it rejects.
import { expect, it } from 'vitest';
import { encodeSend } from '../../../src/pulsar/client/protocol/frames.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';
import { RawConnection } from '../../support/servers/real-pulsar/raw-connection.js';

it('a rejected batch is named by its highest sequence id, as in Pulsar', async () => {
  const { serviceUrl } = closedAfterTest(await startDevBroker());
  const raw = await RawConnection.open(serviceUrl);
  raw.send('PRODUCER', { topic: 'persistent://public/default/t', producerId: 1, requestId: 1 });
  const { producerName } = await raw.next('PRODUCER_SUCCESS');
  const ids = { sequenceId: 3, highestSequenceId: 7 };

  raw.raw(
    encodeSend(
      { producerId: 1, ...ids },
      { ...ids, producerName, publishTime: 1, numMessagesInBatch: 0 },
      Buffer.alloc(0),
    ),
  );

  expect(await raw.next('SEND_ERROR')).toMatchObject({ sequenceId: 7 });
  raw.close();
});
