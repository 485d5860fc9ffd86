// When the wire producer may resend an entry, and when the answer "duplicate" counts as a receipt.
import { expect, it } from 'vitest';
import { TOPIC } from '../../../../../support/fakes/scripted-consumer.js';
import type { Script } from '../../../../../support/fakes/wire-server.js';
import { count, inVirtualTime, message, start } from '../../transaction-kit.js';

const PERSISTENCE_ERROR = 2;
const NOT_ALLOWED = 22;
const QUOTA_EXCEPTION = 8;

/** A deduplicating broker. @param firstSend replaces the handling of the first SEND, which is not stored. */
function deduplicating(firstSend?: Script['SEND']): Script {
  let highest = -1;
  let sends = 0;
  return {
    SEND: (send, peer) => {
      if (++sends === 1 && firstSend !== undefined) return firstSend(send, peer);
      const { producerId, sequenceId } = send;
      const place = sequenceId > highest ? sequenceId : -1;
      highest = Math.max(highest, sequenceId);
      peer.send('SEND_RECEIPT', { producerId, sequenceId, messageId: { ledgerId: place, entryId: place } });
    },
  };
}

function failingWith(error: number, text = 'scripted'): Script['SEND'] {
  return ({ producerId, sequenceId }, peer) =>
    peer.send('SEND_ERROR', { producerId, sequenceId, error, message: text });
}

it.each([
  ['a storage error', failingWith(PERSISTENCE_ERROR)],
  ['no answer', () => undefined],
])(
  'a publish whose first send got %s fails if a deduplicating broker has since stored a later sequence id',
  async (_, firstSend) => {
    const { client } = await start(deduplicating(firstSend));
    const publisher = await client.publisher(TOPIC, { batching: false });

    const results = await Promise.allSettled([publisher.publish(message('a')), publisher.publish(message('b'))]);

    expect(results).toMatchObject([{ reason: { code: 'BROKER_ERROR' } }, { status: 'fulfilled' }]);
  },
);

it('retrying a failed publish with its old sequence id fails if a deduplicating broker has since stored a later one', async () => {
  const { client } = await start(deduplicating(failingWith(QUOTA_EXCEPTION)));
  const publisher = await client.publisher(TOPIC);
  await expect(publisher.publish(message('a'), 0)).rejects.toMatchObject({ retriable: true });
  await publisher.publish(message('b'), 1);

  await expect(publisher.publish(message('a'), 0)).rejects.toThrow('publish it with a new sequence id');
});

it('the halves of a split key-based batch are sent in sequence id order with the batches of other keys', async () => {
  const { client } = await start(deduplicating());
  const publisher = await client.publisher(TOPIC, { batching: { byKey: true, maxBytes: 1_000_000 } });

  const ids = await Promise.all(
    ['a', 'b', 'a'].map((key) => publisher.publish({ ...message('x'.repeat(60_000)), key })),
  );

  expect(ids.map(({ entryId }) => entryId)).toEqual([0, 1, 2]);
});

it("a transactional message is not resent after a lost connection, and its transaction's commit fails with TRANSACTION_ABORTED", async () => {
  const { client, server } = await start(deduplicating((_, peer) => peer.cut()));
  const publisher = await client.publisher(TOPIC);
  const transaction = await client.newTransaction();

  await expect(publisher.publish(message('a'), undefined, { transaction })).rejects.toMatchObject({
    code: 'CONNECTION_LOST',
  });
  await expect(transaction.commit()).rejects.toMatchObject({ code: 'TRANSACTION_ABORTED' });
  expect(count(server, 'SEND')).toBe(1);
});

it.each([
  ['Transaction Buffer take first snapshot failed', PERSISTENCE_ERROR, 'BROKER_ERROR', `unload ${TOPIC} with`],
  ['Transaction [(1,3)] has been ended', NOT_ALLOWED, 'BROKER_ERROR', `unload ${TOPIC} with`],
  ['Transaction [(0,7)] has been ended', NOT_ALLOWED, 'TRANSACTION_ENDED', 'has been ended'],
  ['not enough bookies', PERSISTENCE_ERROR, 'CONNECTION_LOST', 'not enough bookies'],
])(
  'the broker error "%s" on a transactional publish gets a code and an explanation',
  async (answer, error, code, text) => {
    const { client } = await start(deduplicating(failingWith(error, answer)));
    const publisher = await client.publisher(TOPIC);
    const transaction = await client.newTransaction();

    const publishing = publisher.publish(message('a'), undefined, { transaction });

    await expect(publishing).rejects.toThrow(text);
    await expect(publishing).rejects.toMatchObject({ code, retriable: code !== 'TRANSACTION_ENDED' });
  },
);

it.each([
  ['AUTHENTICATION_FAILED', 3],
  ['NOT_ALLOWED', 4],
  ['TOPIC_NOT_FOUND', 11],
])('a producer whose reconnect failed with %s registers again on the next publish', async (code, error) => {
  let registrations = 0;
  const { client } = await start({
    ...deduplicating((_, peer) => peer.cut()),
    PRODUCER: ({ requestId }, peer) => {
      if (++registrations === 2) peer.send('ERROR', { requestId, error, message: 'scripted' });
      else peer.send('PRODUCER_SUCCESS', { requestId, producerName: 'p' });
    },
  });
  const publisher = await client.publisher(TOPIC);

  await expect(publisher.publish(message('a'))).rejects.toMatchObject({ code });
  await expect(publisher.publish(message('b'))).resolves.toMatchObject({ entryId: 1 });
});

it('a producer gets its receipts although the close of a timed-out registration is confirmed after the next one', async () => {
  const time = inVirtualTime();
  const script: Script = { PRODUCER: () => undefined, CLOSE_PRODUCER: () => undefined };
  const { client, server } = await start(script, { ...time, requestTimeoutMs: 1_000 });
  const opening = client.publisher(TOPIC, { batching: false });
  await server.command('PRODUCER');
  await time.clock.advanceBy(1_100);
  const { requestId } = await server.command('PRODUCER', 2);
  server.peers[0]!.send('PRODUCER_SUCCESS', { requestId, producerName: 'p' });
  const publisher = await opening;
  server.peers[0]!.send('SUCCESS', await server.command('CLOSE_PRODUCER'));
  await client.topicSchema(TOPIC);

  const receipt = publisher.publish(message('a')).catch((error: unknown) => error);
  await client.topicSchema(TOPIC);
  client.destroy();

  expect(await receipt).toMatchObject({ entryId: 0 });
});
