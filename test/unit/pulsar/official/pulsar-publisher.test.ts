// The adapter's queue of publishes in front of the official client: one timeout, and a limit on bytes.
import { pulsar } from 'pulsework/pulsar';
import { FakeClock } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { message } from '../../../support/pulsar-client/message-kit.js';
import { ScriptedClient, moduleWithClient, turn } from '../../../support/pulsar-client/scripted-client.js';
import { ScriptedId } from '../../../support/pulsar-client/scripted-id.js';

const TIMEOUT = new Error('Failed to send message: TimeOut');
const RECEIPT = new ScriptedId({ entryId: 1 });

async function open(maxPendingMessages: number) {
  const client = new ScriptedClient();
  const clock = new FakeClock();
  const transport = pulsar({
    client,
    module: moduleWithClient(client),
    clock,
    maxPendingMessages,
    sendTimeoutMs: 1_000,
  });
  const publisher = await transport.publisher('t', { chunking: true });
  const failed: string[] = [];
  const publish = (text: string, payload = Buffer.from(text)): void =>
    void publisher
      .publish(message(text, { payload }), publisher.nextSequenceId())
      .catch((error: unknown) => failed.push(`${text} ${(error as { code: string }).code}`));
  return { clock, transport, publisher, publish, failed, sends: client.producers[0]!.sends.open };
}

it('a timeout fails all later publishes in order, including those that wait for room', async () => {
  const { publish, failed, sends } = await open(2);
  for (const text of ['1', '2', '3']) publish(text);

  sends[0]!.reject(TIMEOUT);
  await turn();

  expect(failed).toEqual(['1 CALL_TIMED_OUT', '2 CALL_TIMED_OUT', '3 CALL_TIMED_OUT']);
  expect(sends).toHaveLength(2);
});

it('the time that a publish waits for room counts towards its timeout', async () => {
  const { clock, publish, failed, sends } = await open(1);
  for (const text of ['1', '2']) publish(text);
  await clock.advanceBy(600);
  sends[0]!.resolve(RECEIPT);
  await clock.advanceBy(399);
  expect(failed).toEqual([]);

  await clock.advanceBy(1);

  expect(failed).toEqual(['2 CALL_TIMED_OUT']);
  expect(clock.pendingTimers).toEqual([]);
});

it('the client gets at most 64 MiB, and timed-out messages count until a later one is confirmed', async () => {
  const { publish, sends } = await open(1_000);
  const large = Buffer.alloc(30 * 2 ** 20);
  for (const text of ['1', '2', '3']) publish(text, large);
  expect(sends).toHaveLength(2);
  for (const { reject } of sends) reject(TIMEOUT);
  await turn();

  for (const text of ['4', '5']) publish(text, large);
  expect(sends).toHaveLength(3);
  sends[2]!.resolve(RECEIPT);
  await turn();
  publish('6', large);

  expect(sends).toHaveLength(5);
});

it.each(['publisher', 'transport'] as const)('closing the %s finishes publishes beyond 64 MiB', async (first) => {
  const { transport, publisher, publish, failed, sends } = await open(3);
  const large = Buffer.alloc(30 * 2 ** 20);
  for (const text of ['1', '2', '3', '4']) publish(text, large);

  void { publisher, transport }[first].close();
  void transport.close();
  await turn();
  for (const { resolve } of sends) resolve(RECEIPT);
  await turn();

  expect(failed).toEqual(['4 ALREADY_CLOSED']);
  expect(sends).toHaveLength(3);
});

it.each([
  ['http://issuer.example.com', 1],
  ['http://localhost:8080', 0],
  ['https://issuer.example.com', 0],
])('the OAuth2 issuer %s causes %i warnings about an unencrypted secret', async (issuerUrl, count) => {
  const warnings: string[] = [];
  const ignore = (): void => undefined;
  const logger = { debug: ignore, info: ignore, error: ignore, warn: (text: string) => void warnings.push(text) };
  const client = new ScriptedClient();
  const authentication = { method: 'oauth2', issuerUrl } as const;
  const transport = pulsar({
    serviceUrl: 'pulsar://localhost:6650',
    module: moduleWithClient(client),
    authentication,
    logger,
  });

  await transport.publisher('t');
  await transport.publisher('t');
  client.finishCloses();
  await transport.close();

  expect(warnings.filter((text) => text.includes('sent unencrypted'))).toHaveLength(count);
});
