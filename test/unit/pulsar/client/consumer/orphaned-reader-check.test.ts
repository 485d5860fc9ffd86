// A reader that subscribed during an unload, and that the broker has left on the closed topic.
import { describe, expect, it } from 'vitest';
import { never, section, startClient, textOf } from '../../../../support/fakes/scripted-consumer.js';
import { SocketClock, messageFrame } from '../../../../support/fakes/wire-server.js';

const ERRORS = { ConsumerBusy: 5, ServiceNotReady: 6, TopicNotFound: 11, TooManyRequests: 14, NotAllowed: 22 };
type Answer = keyof typeof ERRORS | 'Success';

/** Each registration receives one message. The broker answers the probes in turn, and then with ConsumerBusy. */
async function openReader(answers: readonly Answer[]) {
  const clock = new SocketClock();
  const probes: number[] = [];
  let entryId = 0;
  const { client, server } = await startClient(
    {
      FLOW: ({ consumerId }, peer) =>
        peer.raw(messageFrame({ consumerId, messageId: { ledgerId: 1, entryId: ++entryId } }, section(`${entryId}`))),
      GET_LAST_MESSAGE_ID: ({ requestId }, peer) =>
        peer.send('GET_LAST_MESSAGE_ID_RESPONSE', { requestId, lastMessageId: { ledgerId: 1, entryId } }),
    },
    { clock },
  );
  server.answerReaderProbe = ({ requestId, consumerId }, peer) => {
    const answer = answers[probes.push(consumerId) - 1] ?? 'ConsumerBusy';
    if (answer === 'Success') peer.send('SUCCESS', { requestId });
    else peer.send('ERROR', { requestId, error: ERRORS[answer], message: '' });
  };
  const reader = await client.reader({ topic: 't', start: 'earliest' });
  expect(textOf(await reader.read(never))).toBe('1');
  const countOf = (command: string) => server.received.filter(({ name }) => name === command).length;
  /** The request that follows each step is answered after that step's probe. */
  const passSeconds = async (count: number) => {
    for (let second = 0; second < count; second++) {
      await clock.advanceBy(1_000);
      await reader.hasMessageAvailable().catch(() => undefined);
    }
  };
  return { server, reader, probes, countOf, passSeconds };
}

describe('a reader', () => {
  it.for<Answer[]>([['Success'], ['ServiceNotReady'], ['TopicNotFound'], ['TooManyRequests', 'Success']])(
    'subscribes again at its position if the broker answers its probe with %s',
    async (answers) => {
      const { server, reader, probes, passSeconds } = await openReader(answers);
      await passSeconds(2 * answers.length + 1);

      expect(probes).toHaveLength(answers.length);
      expect(textOf(await reader.read(never))).toBe('2');
      expect(await server.command('SUBSCRIBE', 2)).toMatchObject({ startMessageId: { ledgerId: 1, entryId: 1 } });
      expect(await server.command('CLOSE_CONSUMER')).toMatchObject({ consumerId: probes[0] });
    },
  );

  it.for<Answer>(['ConsumerBusy', 'NotAllowed'])(
    'keeps its registration and stops probing after %s',
    async (answer) => {
      const { probes, countOf, passSeconds } = await openReader([answer]);
      await passSeconds(10);

      expect([probes.length, countOf('SUBSCRIBE'), countOf('CLOSE_CONSUMER')]).toEqual([1, 1, 0]);
    },
  );
});
