// The wire producer rejects an invalid message before queueing it, so other messages are unaffected.
import { describe, expect, it } from 'vitest';
import type { EncodedMessage } from '../../../../../../src/core/message/message.js';
import { WireClient, type WirePublisherOptions } from '../../../../../../src/wire.js';
import { WireServer } from '../../../../../support/fakes/wire-server.js';
import { INVALID_MESSAGES } from '../../../../../support/fixtures/wrong-messages.js';
import { closedAfterTest } from '../../../../../support/closed-after-test.js';

const TOPIC = 'persistent://public/default/t';
const NONE = { payload: null, properties: {} };
async function start() {
  const server = closedAfterTest(
    await WireServer.start({
      SEND: ({ producerId, sequenceId }, peer) =>
        peer.send('SEND_RECEIPT', { producerId, sequenceId, messageId: { ledgerId: 7, entryId: sequenceId } }),
    }),
  );
  const client = closedAfterTest(new WireClient({ serviceUrl: server.url }));
  return { server, client };
}

const KINDS: readonly WirePublisherOptions[] = [{}, { batching: false }, { batching: false, chunking: true }];

describe('an invalid publish call', () => {
  it.each(KINDS)(
    'is rejected with the reason and does not block later messages, with the options %j',
    async (options) => {
      const { server, client } = await start();
      const publisher = await client.publisher(TOPIC, options);

      for (const [wrong, rule] of INVALID_MESSAGES) {
        const refused = publisher.publish(wrong as EncodedMessage, 1);
        await expect(refused).rejects.toMatchObject({
          code: 'CONFIGURATION_INVALID',
          message: expect.stringMatching(rule) as string,
        });
      }
      const another = await client.publisher(TOPIC, options);
      await expect(publisher.publish(NONE)).resolves.toMatchObject({ ledgerId: 7 });
      await expect(another.publish({ payload: Buffer.from('x'), properties: {} })).resolves.toMatchObject({
        ledgerId: 7,
      });
      expect(server.received.filter(({ name }) => name === 'SEND')).toHaveLength(2);
    },
  );

  it.each(KINDS)('with an inherited number does not block the client, with the options %j', async (options) => {
    const { client } = await start();
    const publisher = await client.publisher(TOPIC, options);
    const another = await client.publisher(TOPIC, options);
    const properties = Object.create({ version: 1 }) as EncodedMessage['properties'];

    await expect(publisher.publish({ payload: null, properties })).resolves.toMatchObject({ ledgerId: 7 });

    await expect(publisher.publish(NONE)).resolves.toMatchObject({ ledgerId: 7 });
    await expect(another.publish(NONE)).resolves.toMatchObject({ ledgerId: 7 });
  });

  it('with an invalid transaction is rejected and does not block later messages', async () => {
    const { client } = await start();
    const publisher = await client.publisher(TOPIC);

    await expect(publisher.publish(NONE, undefined, { transaction: 5 } as never)).rejects.toMatchObject({
      code: 'CONFIGURATION_INVALID',
    });
    await expect(publisher.publish(NONE)).resolves.toMatchObject({ ledgerId: 7 });
  });
});
