// Invalid frames and unsupported commands affect only the connection that sent them.
import { afterAll, beforeAll, expect, test } from 'vitest';
import { encodeCommand, encodeSend } from '../../../src/pulsar/client/protocol/frames.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';
import { RawConnection } from '../../support/servers/real-pulsar/raw-connection.js';

const NOT_ALLOWED = 22;
const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex');
const sendFrame = (sequenceId: number, numMessagesInBatch?: number, bytes = 1): Buffer =>
  encodeSend(
    { producerId: 1, sequenceId },
    { producerName: 'p', sequenceId, publishTime: 1, numMessagesInBatch },
    Buffer.alloc(bytes),
  );
const subscribe = (topic: string) => ({ topic, subscription: 's', subType: 0, consumerId: 1, requestId: 2 });

let dev: DevBroker;
beforeAll(async () => void (dev = await startDevBroker()));
afterAll(() => dev.close());
const open = async (connects = true): Promise<RawConnection> =>
  closedAfterTest(await RawConnection.open(dev.serviceUrl, connects));

test.each([
  ['an oversized frame', hex('00600000'), /outside the allowed range/],
  ['an empty frame', hex('00000000'), /outside the allowed range/],
  ['an HTTP request', Buffer.from('GET / HTTP/1.1\r\n\r\n'), /outside the allowed range/],
  ['a command longer than its frame', hex('00000004 000000ff'), /does not fit/],
  ['a command without a body', hex('00000006 00000002 0804'), /no body/],
  ['a command without its required fields', hex('00000008 00000004 0804 2200'), /SUBSCRIBE/],
  ['an unknown command', hex('00000006 00000002 087f'), /does not know this command/],
  ['a second CONNECT', encodeCommand('CONNECT', { clientVersion: 'raw' }), /CONNECT/],
  ['a SEND without a producer', sendFrame(0), /unknown producer/],
  ['a FLOW without permits', encodeCommand('FLOW', { consumerId: 1, messagePermits: 0 }), /positive integer/],
])(
  'the server closes the connection that sends %s, and keeps serving other connections',
  async (title, frame, reason) => {
    const topic = title.replaceAll(' ', '-');
    const good = await open();
    const bad = await open();
    await good.ask('PRODUCER', { topic, producerId: 1, requestId: 1 });
    await bad.ask('SUBSCRIBE', subscribe(topic));
    bad.send('FLOW', { consumerId: 1, messagePermits: 1 });
    good.raw(sendFrame(0));
    const { messageId } = await bad.next('MESSAGE');

    bad.raw(frame);
    await bad.closed;

    expect((await bad.next('ERROR')).message).toMatch(reason);
    expect((await good.ask('SUBSCRIBE', subscribe(topic))).name).toBe('SUCCESS');
    good.send('FLOW', { consumerId: 1, messagePermits: 1 });
    expect(await good.next('MESSAGE')).toMatchObject({ messageId });
  },
);

test('a command before CONNECT closes the connection', async () => {
  const connection = await open(false);
  connection.send('PING', {});
  await connection.closed;

  expect(connection.received).toMatchObject([{ body: { message: 'expected CONNECT, got PING' } }]);
});

test('an unsupported or invalid request gets an error, and the connection stays open', async () => {
  const connection = await open();
  const responses = await Promise.all([
    connection.ask('SUCCESS', { requestId: 1 }),
    connection.ask('SUBSCRIBE', { ...subscribe('t'), subType: 9 }),
    connection.ask('PARTITIONED_METADATA', { topic: 'wrong://t', requestId: 3 }),
    connection.ask('GET_LAST_MESSAGE_ID', { consumerId: 7, requestId: 4 }),
    connection.ask('ACK', { consumerId: 7, ackType: 0, requestId: 5 }),
  ]);

  expect(responses).toMatchObject([NOT_ALLOWED, NOT_ALLOWED, 17, 13, 13].map((error) => ({ body: { error } })));
  const requestId = 2n ** 61n + 1n;
  expect((await connection.ask('LOOKUP', { topic: 't', requestId })).body).toMatchObject({
    brokerServiceUrl: dev.serviceUrl,
  });
});

test('the server answers each corrupt or oversized SEND with an error, in order, and stores the valid messages around them', async () => {
  const connection = await open();
  await connection.ask('PRODUCER', { topic: 'entries', producerId: 1, requestId: 1 });
  const corrupt = Buffer.concat([sendFrame(1).subarray(0, -1), hex('ff')]);
  const tooLarge = sendFrame(4, undefined, dev.broker.options.maxMessageBytes + 1);
  connection.raw(
    Buffer.concat([sendFrame(0), corrupt, sendFrame(2, 5), sendFrame(3, 2 ** 30), tooLarge, sendFrame(5)]),
  );
  await connection.next('SEND_RECEIPT', 2);

  expect(connection.received.slice(2).map(({ body }) => body)).toMatchObject([
    { sequenceId: 0, messageId: { entryId: 0 } },
    { sequenceId: 1, error: 9 },
    ...[2, 3, 4].map((sequenceId) => ({ sequenceId, error: NOT_ALLOWED })),
    { sequenceId: 5, messageId: { entryId: 1 } },
  ]);
});

test('the server still answers other connections after a client sends commands with a bit flipped in any one byte', async () => {
  const bystander = await open();
  const conversation = Buffer.concat([
    encodeCommand('SUBSCRIBE', { ...subscribe('d'), durable: false, startMessageId: { ledgerId: 1, entryId: 1 } }),
    encodeCommand('FLOW', { consumerId: 1, messagePermits: 5 }),
    encodeCommand('PRODUCER', { topic: 'd', producerId: 1, requestId: 1 }),
    sendFrame(0),
    encodeCommand('ACK', { consumerId: 1, ackType: 0, messageId: [{ ledgerId: 1, entryId: 0, ackSet: [1n] }] }),
  ]);
  for (const [at, byte] of conversation.entries()) {
    const connection = await open();
    connection.raw(Buffer.from(conversation).fill(byte ^ (1 << (at % 8)), at, at + 1));
    expect((await bystander.ask('LOOKUP', { topic: 'd', requestId: at })).name).toBe('LOOKUP_RESPONSE');
    connection.close();
  }

  await expect.poll(() => dev.broker.stats('d').producers, { timeout: 60_000 }).toEqual([]);
});
