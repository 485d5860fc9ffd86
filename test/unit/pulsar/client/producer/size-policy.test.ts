// How many round trips a publisher spends on learning that its batches fit the topic's size policy.
import { expect, it } from 'vitest';
import { TOPIC } from '../../../../support/fakes/scripted-consumer.js';
import { message, start } from '../transaction-kit.js';

it.each([
  ['shrinking', -10, 1],
  ['growing', 10, 8],
])('sends 50 %s batches without waiting for each receipt', async (_, growth, receipts) => {
  const unanswered: (() => void)[] = [];
  let sends = 0;
  const { client } = await start({
    SEND: ({ producerId, sequenceId }, peer) => {
      const answer = () =>
        peer.send('SEND_RECEIPT', { producerId, sequenceId, messageId: { ledgerId: 1, entryId: sequenceId } });
      if (++sends <= receipts) answer();
      else unanswered.push(answer);
    },
  });
  const publisher = await client.publisher(TOPIC, { batching: { maxMessages: 2 } });

  const stored = Promise.all(
    Array.from({ length: 100 }, (_unused, at) => publisher.publish(message('x'.repeat(2_000 + at * growth)))),
  );

  await expect.poll(() => sends).toBe(50);
  for (const answer of unanswered) answer();
  expect(await stored).toHaveLength(100);
});
