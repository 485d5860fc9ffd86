import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { PassThrough, pipeline } from 'node:stream';
import { FileDescriptorProtoSchema } from '@bufbuild/protobuf/wkt';
import { defineHandler, success, table, textCodec, topic, type Codec } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { tailTopic } from 'pulsework/operations';
import { protobufNativeCodec } from 'pulsework/protobuf';
import { keyValueCodec, stringCodec } from 'pulsework/schemas';
import { wire } from 'pulsework/wire';
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import type { Topic } from '../../../src/core/message/topic.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { runCli, startCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';

let dev: DevBroker;
let env: Record<string, string>;

beforeAll(async () => {
  dev = await startDevBroker();
  env = { PULSAR_URL: dev.serviceUrl };
});
afterAll(() => dev.close());

const stored = (name: string) => runCli(['tail', name, '--no-follow', '--json'], { env });
const configFor = (source: Topic<never>) => ({
  handlers: [defineHandler({ name: 'h', source, subscription: 's', handle: () => success() })],
});

it('`publish` reports the records it sent before an invalid line, and a second call with --skip resumes after them', async () => {
  const failed = await runCli(['publish', 'resumed'], { env, stdin: '1\n\n2\noops\n4\n' });
  const resumed = await runCli(['publish', 'resumed', '--skip', '2', '--json'], { env, stdin: '1\n\n2\n3\n4\n' });

  expect(failed.code).toBe(2);
  expect(failed.stdout).toBe('Published 2 messages to persistent://public/default/resumed: records 1-2 (lines 1-3)\n');
  expect(failed.stderr).toMatch(/line 4: invalid JSON.*fix line 4, then run the command again with --skip 2/s);
  expect(resumed.json()).toMatchObject([{ count: 2, published: [{ firstRecord: 3, lastLine: 5 }], unconfirmed: [] }]);
  expect((await stored('resumed')).json()).toMatchObject([1, 2, 3, 4].map((payload) => ({ payload })));
});

it("`publish` first creates the subscription of the config's handler", async () => {
  await runCli(['publish', 'early', '--data', '1'], { env, config: configFor(topic('early')) });

  expect(dev.broker.stats('early').subscriptions.get('s')?.backlog).toBe(1);
});

it("`publish` refuses an empty string that would delete its key from the config's table", async () => {
  const notes = topic('notes', { codec: textCodec });
  const args = ['publish', 'notes', '--key', 'tea', '--data', '""'];

  const withTable = await runCli(args, { env, config: { ...configFor(notes), tables: [table(notes)] } });
  const withoutTable = await runCli(args, { env, config: configFor(notes) });

  expect(withTable).toMatchObject({ code: 2, stderr: expect.stringContaining('would delete its key') });
  expect(withoutTable.code).toBe(0);
  expect((await stored('notes')).json()).toHaveLength(1);
});

it.each([
  [['--skip', '5'], '1\n2\n3\n', 'warning: --skip 5 leaves no records to publish'],
  [[], '', 'warning: the input has no records to publish'],
])('`publish` with %j says why it published nothing', async (flags, stdin, warning) => {
  const result = await runCli(['publish', 'nothing', ...flags], { env, stdin });

  expect(result).toMatchObject({ code: 0, stderr: expect.stringContaining(warning) });
});

it.each([
  ['a word', '1\n2\n\noops\n4\n5'],
  ['an unclosed object', '1\n2\n\n{"a":1,\n4\n5'],
  ['an unclosed string', '1\n2\n\n{"a":"b\n4\n5'],
  ['a missing value', '1\n2\n\n{"a":\n4\n5'],
  ['an extra bracket', '1\n2\n\n{}}\n4\n5'],
  ['an indented record', ' 1\n 2\n\n {"a":1,\n 4\n 5'],
  ['a formatted record', '1\n2\n{\n  "a": [\n    3\n}\n4\n5'],
  ['an array element', '[1,\n2,\noops,\n4,\n5]'],
  ['a Latin-1 line', '1\n2\n\n"\u00e9"\n4\n5'],
])('publish --skip 3 skips a bad third record: %s', async (kind, text) => {
  const name = kind.replaceAll(' ', '-');
  const stdin = Buffer.from(text, 'latin1');
  const lastLine = text.split('\n').length;

  expect((await runCli(['publish', name], { env, stdin })).code).toBe(2);
  const resumed = await runCli(['publish', name, '--skip', '3', '--json'], { env, stdin });

  expect(resumed.json()).toMatchObject([{ published: [{ firstRecord: 4, firstLine: lastLine - 1, lastLine }] }]);
  expect((await stored(name)).json()).toMatchObject([1, 2, 4, 5].map((payload) => ({ payload })));
});

it.each([
  ['{\n"a":[\n1\n]\n}\n2', 1, undefined],
  ['{"a":\n{"b":\n3', 2, undefined],
  ['{"a":\n2\n{"c":\n4', 1, 3],
  ['{"a":\n2\n"\u00e9"\n4', 1, 3],
])(
  '`publish --skip` skips exactly the requested number of records in the multi-line or malformed input %j',
  async (text, skip, line) => {
    const stdin = Buffer.from(text, 'latin1');
    const result = await runCli(['publish', 'counted', '--skip', String(skip), '--dry-run', '--json'], { env, stdin });

    expect(result.json()).toMatchObject([{ count: 1, ...(line && { failure: { line } }) }]);
  },
);

it('`publish` does not round integers above 2^53 in payloads or in keys taken from --key-field', async () => {
  await runCli(['publish', 'big', '-d', '{"a":{"id":9007199254740993}}', '--key-field', 'a.id', '-p', 'x=y=z'], {
    env,
  });

  expect((await stored('big')).stdout).toContain(
    '"key":"9007199254740993","properties":{"x":"y=z"},"payload":{"a":{"id":9007199254740993}}',
  );
});

it('`publish --key-field` keeps the digits of a number that is written with a point', async () => {
  const stdin = ['12345678901234567891.0', '7.0', '1.50'].map((id) => `{"id":${id}}`).join('\n');

  await runCli(['publish', 'pointed', '--key-field', 'id'], { env, stdin });

  expect((await stored('pointed')).stdout.match(/(?<="key":")[^"]+/g)).toEqual(['12345678901234567891', '7', '1.5']);
});

it("`publish` validates payloads against the topic's schema in the config, unless --no-validate is given", async () => {
  const setup = {
    env,
    config: configFor(topic('valid', { payload: z.object({ id: z.string() }) })),
    stdin: '{"id":1}',
  };

  expect((await runCli(['publish', 'valid'], setup)).stderr).toContain('line 1: payload does not match its schema: id');
  expect((await runCli(['publish', 'valid', '--no-validate'], setup)).code).toBe(0);
});

it('publish encodes with the declared or the registered schema, and rejects an unknown field', async () => {
  const payload = z.object({ id: z.bigint(), at: z.date() });
  const config = configFor(topic('typed', { payload, codec: avroCodec(payload, { name: 'Order' }) }));
  const stdin = '{"id":9007199254740993,"at":"2025-03-01T00:00:00.000Z"}';

  expect(await runCli(['publish', 'typed'], { env, config, stdin })).toMatchObject({ code: 0, stderr: '' });
  const second = await runCli(['publish', 'typed'], { env, stdin: `${stdin}\n${stdin.replace('{', '{"typo":1,')}` });

  expect(second.stderr).toContain('line 2: the topic\'s schema has no field "typo"');
  expect((await stored('typed')).stdout.match(/(?<="payload":).*(?=})/g)).toEqual([stdin, stdin]);
});

const file = avroCodec(z.object({ name: z.string() }), { name: 'File' });
const pair = { key: 'k', value: { name: 'a' } };

it.each([
  ['protobuf-native', protobufNativeCodec(FileDescriptorProtoSchema), { name: 'a', dependency: ['b'] }],
  ['key-value-inline', keyValueCodec(stringCodec, file), pair],
  ['key-value-separated', keyValueCodec(stringCodec, file, { encoding: 'separated' }), pair],
])('publish writes to a %s topic, and rejects an unknown field', async (name, codec: Codec, payload) => {
  const config = configFor(topic(name, { codec }));
  const stdin = JSON.stringify(payload);

  expect(await runCli(['publish', name], { env, config, stdin })).toMatchObject({ code: 0, stderr: '' });
  const second = await runCli(['publish', name], {
    env,
    stdin: `${stdin}\n${stdin.replace('"name"', '"typo":1,"name"')}`,
  });

  expect(second).toMatchObject({ code: 2, stderr: expect.stringMatching(/line 2: .*typo/) });
  expect((await stored(name)).json()).toMatchObject([{ payload }, { payload }]);
});

it('publish --dry-run and tail create no topic', async () => {
  expect((await runCli(['publish', 'dry', '--dry-run'], { env, stdin: '[1,2]' })).stdout).toContain('Would publish 2');
  expect(await stored('dry')).toMatchObject({ code: 1, stderr: expect.stringContaining('does not exist') });
});

it('publish sends nothing after an oversized message', async () => {
  const result = await runCli(['publish', 'large'], { env, stdin: `1\n"${'x'.repeat(6_000_000)}"\n3` });

  expect(result.stderr).toContain("line 2: the message exceeds the broker's limit");
  expect((await stored('large')).json()).toMatchObject([{ payload: 1 }]);
});

it('publish streams from an open pipe, and tail escapes control characters and stops on a signal', async () => {
  await runCli(['publish', 'live', '-d', '"old"'], { env });
  const tail = startCli(['tail', 'live'], { env });
  await vi.waitUntil(() => tail.output.stderr.includes('Reading'), 60_000);
  const stdin = new PassThrough();
  const publish = startCli(['publish', 'live', '--key', '\u001b[2J\n'], { env, stdin });

  stdin.write('"\u009b\u202e"\n');
  await vi.waitUntil(() => tail.output.stdout !== '', 60_000);
  publish.signal();
  tail.signal();

  expect(await publish.done).toMatchObject({ code: 130, stdout: expect.stringContaining('record 1 (line 1)') });
  expect((await tail.done).code).toBe(0);
  expect(tail.output.stdout.split('  ').slice(2)).toEqual(['key=\\u001b[2J\\n', '"\\u009b\\u202e"\n']);
});

it('`publish` exits with 1 when the broker rejects a message, and does not report that message as published', async () => {
  await runCli(['publish', 'ended', '-d', '0'], { env });
  const stdin = new PassThrough();
  const publish = startCli(['publish', 'ended', '--json'], { env, stdin });
  stdin.write('1\n');
  await runCli(['tail', 'ended', '--from', 'earliest', '--limit', '2'], { env });

  dev.broker.terminate('ended');
  stdin.end('2\n');

  const result = await publish.done;
  expect(result.code).toBe(1);
  expect(result.json()).toMatchObject([{ count: 1, published: [{ lastRecord: 1 }], failure: { line: 2 } }]);
});

it.each([
  ['declares', configFor(topic('frozen')).handlers],
  ['does not declare', []],
])(
  '`publish` says that nothing was published if a lookup times out for a topic that the config %s',
  async (_, handlers) => {
    // The broker receives only the handshake of each connection.
    const proxy = createServer((client) => {
      const upstream = connect(Number(new URL(dev.serviceUrl).port), '127.0.0.1');
      client.once('data', (handshake) => upstream.write(handshake));
      client.once('close', () => upstream.destroy());
      pipeline(upstream, client, () => undefined);
    });
    await once(closedAfterTest(proxy).listen(0, '127.0.0.1'), 'listening');

    const result = await runCli(['publish', 'frozen', '-d', '1'], {
      env: { PULSAR_URL: `pulsar://127.0.0.1:${(proxy.address() as AddressInfo).port}` },
      config: { handlers, connection: { requestTimeoutMs: 50, operationTimeoutMs: 100 } },
    });

    expect(result).toMatchObject({ code: 1, stderr: 'error: nothing was published: the broker did not answer\n' });
  },
);

it.each([0, 3])('tail without following stops on a topic that is never idle (%i partitions)', async (partitions) => {
  const name = `busy-${partitions}`;
  const transport = wire({ serviceUrl: dev.serviceUrl });
  onTestFinished(() => transport.close());
  if (partitions > 0) dev.broker.createPartitionedTopic(name, partitions);
  const publisher = await transport.publisher(`persistent://public/default/${name}`, { initialSubscription: 's' });
  const publish = (n: number) =>
    publisher.publish({ payload: Buffer.from(String(n)), key: `k${n}`, properties: {} }, publisher.nextSequenceId());
  const existing = [0, 1, 2, 3, 4, 5];
  for (const n of existing) await publish(n);
  const read: unknown[] = [];

  for await (const { payload } of tailTopic({ transport, topic: name, from: 'earliest', follow: false })) {
    if (read.push(payload) === 50) break;
    await publish(existing.length + read.length);
  }

  expect(read).toEqual(expect.arrayContaining(existing));
  expect(read.length).toBeLessThan(50);
});
