// A connected reader whose unread ledgers the broker deletes, and a reader of a topic that is being unloaded.
import { Runtime, consoleLogger, table, topic } from 'pulsework';
import { wire } from 'pulsework/wire';
import { describe, expect, it, onTestFinished } from 'vitest';
import { TOPIC, never, section, startClient } from '../../../../support/fakes/scripted-consumer.js';
import { messageFrame } from '../../../../support/fakes/wire-server.js';

/** The reader receives entries 0 and 1 of ledger 1. The broker then has only the ledgers from `oldestLedger` on. */
async function receiveTwo(
  prefetch: number,
  oldestLedger: number,
  lastMessageId: { ledgerId: number; entryId: number },
) {
  const peeks = new Set<number>();
  const { client, server, lines } = await startClient({
    SUBSCRIBE: ({ requestId, consumerId, subscription }, peer) => {
      if (/-reader-.*-reader-/.test(subscription)) peeks.add(consumerId);
      peer.send('SUCCESS', { requestId });
    },
    FLOW: ({ consumerId }, peer) => {
      const messageId = { ledgerId: oldestLedger, entryId: 1 };
      if (peeks.has(consumerId)) peer.raw(messageFrame({ consumerId, messageId }, section('oldest')));
    },
    GET_LAST_MESSAGE_ID: ({ requestId }, peer) =>
      peer.send('GET_LAST_MESSAGE_ID_RESPONSE', { requestId, lastMessageId }),
  });
  const reader = await client.reader({ topic: TOPIC, start: 'earliest', prefetch });
  const { consumerId } = await server.command('FLOW');
  const frameOf = (ledgerId: number, entryId: number) =>
    messageFrame({ consumerId, messageId: { ledgerId, entryId } }, section('text'));
  server.peers[0]!.raw(Buffer.concat([frameOf(1, 0), frameOf(1, 1)]));
  await server.settled();
  await reader.read(never);
  await reader.read(never);
  const receiveNextLedger = async () => {
    server.peers[0]!.raw(frameOf(3, 0));
    await reader.read(never);
    await server.settled();
  };
  const warnings = () => lines.filter(({ text }) => text.includes('fell behind')).length;
  return { server, peeks, receiveNextLedger, warnings };
}

describe('a reader that has run out of permits', () => {
  it.each([
    { name: 'warns if its ledger is gone', oldestLedger: 3, expected: 1 },
    { name: 'does not warn if its ledger is still stored', oldestLedger: 1, expected: 0 },
  ])('$name', async ({ oldestLedger, expected }) => {
    const { server, receiveNextLedger, warnings } = await receiveTwo(2, oldestLedger, { ledgerId: 3, entryId: 0 });
    await receiveNextLedger();
    await server.command('CLOSE_CONSUMER');
    await server.settled();

    expect(warnings()).toBe(expected);
  });

  it('warns if the broker has deleted every message', async () => {
    const { warnings } = await receiveTwo(2, 3, { ledgerId: 3, entryId: -1 });

    await expect.poll(warnings).toBe(1);
  });

  it('checks no ledger once it has read the last message', async () => {
    const { server, peeks, receiveNextLedger, warnings } = await receiveTwo(2, 3, { ledgerId: 1, entryId: 1 });
    await server.command('GET_LAST_MESSAGE_ID');
    await server.settled();
    await receiveNextLedger();

    expect([peeks.size, warnings()]).toEqual([0, 0]);
  });
});

it('a reader with permits checks no ledger', async () => {
  const { peeks, receiveNextLedger, warnings } = await receiveTwo(10, 3, { ledgerId: 3, entryId: 0 });
  await receiveNextLedger();

  expect([peeks.size, warnings()]).toEqual([0, 0]);
});

it('a table loads although the broker forgets its first reader during an unload', async () => {
  let requests = 0;
  const { server } = await startClient({
    GET_LAST_MESSAGE_ID: ({ requestId }, peer) =>
      ++requests === 1
        ? peer.send('ERROR', { requestId, error: 1, message: 'Consumer not found' })
        : peer.send('GET_LAST_MESSAGE_ID_RESPONSE', { requestId, lastMessageId: { ledgerId: 1, entryId: -1 } }),
  });
  const transport = wire({ serviceUrl: server.url });
  const logger = consoleLogger({ level: 'silent' });
  const runtime = await Runtime.start({ transport, handlers: [], tables: [table(topic('t'))], logger });
  onTestFinished(async () => {
    await runtime.close();
  });

  expect(runtime.tableHealth()).toMatchObject([{ state: 'current' }]);
});
