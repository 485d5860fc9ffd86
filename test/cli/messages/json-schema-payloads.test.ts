// The commands write the same JSON as the application, and show JSON as it is stored.
import { Runtime, bytesCodec, defineHandler, poison, topic, type Codec } from 'pulsework';
import { tailTopic } from 'pulsework/operations';
import { jsonSchemaCodec, keyValueCodec, stringCodec } from 'pulsework/schemas';
import { wire, type WireTransport } from 'pulsework/wire';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { z } from 'zod';
import type { SchemaInfo } from '../../../src/core/message/schemas/schema-info.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker, type DevBroker } from '../../support/servers/dev-broker.js';

const User = z.object({
  id: z.int(),
  role: z.string().default('user'),
  nick: z.string().optional(),
  note: z.string().nullish(),
});
const users = jsonSchemaCodec(User, { name: 'User' });
const pairs = keyValueCodec(stringCodec, users, { encoding: 'separated' });

let dev: DevBroker;
let env: Record<string, string>;
let transport: WireTransport;

beforeAll(async () => {
  dev = await startDevBroker();
  env = { PULSAR_URL: dev.serviceUrl };
  transport = wire({ serviceUrl: dev.serviceUrl });
});
afterAll(async () => {
  await transport.close();
  await dev.close();
});

const configFor = (name: string, codec?: Codec) => ({
  handlers: [
    defineHandler({
      name: 'h',
      source: topic(name, codec && { codec }),
      subscription: 's',
      handle: () => poison('bad'),
    }),
  ],
});

async function store(name: string, text: string, schema: SchemaInfo | undefined): Promise<void> {
  const publisher = await transport.publisher(`persistent://public/default/${name}`, { schema });
  await publisher.publish({ payload: Buffer.from(text), properties: {}, schema }, publisher.nextSequenceId());
  await publisher.close();
}

async function storedTexts(name: string): Promise<string[]> {
  const texts: string[] = [];
  const messages = tailTopic({ transport, topic: name, from: 'earliest', follow: false, codec: bytesCodec });
  for await (const { payload } of messages) texts.push(Buffer.from(payload as Uint8Array).toString());
  return texts;
}

/** Dead-letters one message. @returns the letter, as the command lists it. */
async function deadLetter(name: string, codec: Codec | undefined, text: string, schema: SchemaInfo | undefined) {
  const config = configFor(name, codec);
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  const runtime = await Runtime.start({ ...config, logger, transport: wire({ serviceUrl: dev.serviceUrl }) });
  await store(name, text, schema);
  const list = async () => (await runCli(['dead-letters', 'list', '--json'], { env, config })).json();
  await expect.poll(list, { timeout: 60_000 }).toHaveLength(1);
  await runtime.drain();
  return (await list())[0] as { id: string; payload: unknown };
}

it.each([
  ['record', users, { id: 2, nick: null }],
  ['pair', pairs, { key: 'k', value: { id: 2, nick: null } }],
])('publish encodes a %s with the declared codec', async (name, codec: Codec, value) => {
  await runCli(['publish', name, '-d', JSON.stringify(value)], { env, config: configFor(name, codec) });

  expect(await storedTexts(name)).toEqual(['{"id":2}']);
  expect(Buffer.from(codec.encode(value)).toString()).toBe('{"id":2}');
});

it("`publish` does not add omitted optional fields as null when it encodes with the topic's registered schema", async () => {
  await store('registered', '{"id":1}', users.pulsar.schema);
  await runCli(['publish', 'registered'], { env, stdin: '{"id":2}\n{"id":3,"note":null}' });

  expect(await storedTexts('registered')).toEqual(['{"id":1}', '{"id":2}', '{"id":3,"note":null}']);
});

const amount = { name: 'amount', type: { type: 'bytes', logicalType: 'decimal', precision: 30, scale: 2 } };
const prices = jsonSchemaCodec({ type: 'record', name: 'Price', fields: [amount] });

it.each([
  ['missing', users, '{"id":1}', '{"id":1}'],
  ['mismatched', users, '{"id":"x","extra":9007199254740993}', '{"id":"x","extra":9007199254740993}'],
  ['paired', pairs, '{"id":1}', '{"key":null,"value":{"id":1}}'],
  ['decimal', prices, '{"amount":12345678901234567890.12}', '{"amount":"12345678901234567890.12"}'],
])(
  '`tail` prints a JSON-schema payload as stored, without adding or removing fields (case: %s)',
  async (name, codec, text, shown) => {
    await store(name, text, codec.pulsar.schema);

    expect((await runCli(['tail', name, '--no-follow'], { env })).stdout).toContain(`  ${shown}\n`);
  },
);

it.each([
  ['declared', users, users.pulsar.schema, '{"id":2}'],
  ['default', undefined, users.pulsar.schema, '{"id":2}'],
  ['unversioned', users, undefined, '{"id":2}'],
])(
  "`dead-letters` shows a payload as stored, and redrives an edited one with the topic's codec: %s",
  async (name, codec, schema, text) => {
    const { id, payload } = await deadLetter(name, codec, '{"id":1}', schema);
    const redrive = ['dead-letters', 'redrive', id, '--via', 'source', '--payload', '{"id":2}', '--yes'];
    await runCli(redrive, { env, config: configFor(name, codec) });

    expect.soft(payload).toEqual({ id: 1 });
    expect(await storedTexts(name)).toEqual(['{"id":1}', text]);
  },
);

it('dead-letters redrive rejects a misspelled field in the new payload', async () => {
  const { id } = await deadLetter('misspelled', users, '{"id":1}', users.pulsar.schema);
  const command = ['dead-letters', 'redrive', id, '--yes', '--payload', '{"id":1,"rol":"admin"}'];
  const { stderr } = await runCli(command, { env, config: configFor('misspelled', users) });

  expect(stderr).toContain('has no field "rol"');
  expect(await storedTexts('misspelled-s-DLQ')).toEqual(['{"id":1}']);
});
