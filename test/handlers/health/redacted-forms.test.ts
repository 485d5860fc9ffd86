// Secrets stay out of recorded bytes, the readiness probe, and errors about file settings.
import { createHash } from 'node:crypto';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { defineHandler, fixedBackoff, retry, topic } from 'pulsework';
import { healthEndpoint } from 'pulsework/plugins';
import { pulsar } from 'pulsework/pulsar';
import { wireFromEnv } from 'pulsework/wire';
import { expect, it, onTestFinished, vi } from 'vitest';
import { renderValue } from '../../../src/tools/operations/render-value.js';
import { fromJournalError, toJournalError } from '../../../src/workflow/define/recorded-error.js';
import { World } from '../../support/fixtures/runtime-world.js';
import { ScriptedClient, moduleWithClient } from '../../support/pulsar-client/scripted-client.js';

const latin1 = (text: string): Buffer => Buffer.from(text, 'latin1');
const utf8 = (text: string): Buffer => Buffer.from(text);

it.each([
  { name: 'Russian', pattern: /пароль \S+/, bytes: utf8('да пароль тайна'), shown: utf8('да [redacted]') },
  { name: 'French', pattern: /pin=\S+/, bytes: utf8('pin=voilà42 é'), shown: utf8('[redacted] é') },
  { name: 'Latin-1', pattern: /to=\p{L}+/u, bytes: latin1('to=Jürgen é'), shown: latin1('[redacted] é') },
  {
    name: 'binary data',
    pattern: /pin=\d+/,
    bytes: latin1('\xffpin=42\xc3\xa9'),
    shown: latin1('\xff[redacted]\xc3\xa9'),
  },
  {
    name: 'Japanese in binary data',
    pattern: /to=\p{L}+/u,
    bytes: Buffer.concat([latin1('\xff'), utf8('to=山田')]),
    shown: utf8('\xff[redacted]'),
  },
  {
    name: 'Latin-1 with a broad pattern',
    pattern: /\S+@\S+/,
    bytes: latin1('Jürgen j@example.com'),
    shown: latin1('Jürgen [redacted]'),
  },
  {
    name: 'Latin-1 with the size of an id',
    pattern: /\S+@\S+/,
    bytes: latin1('jürgen@böll.test'),
    shown: latin1('[redacted]'),
  },
  { name: 'short text with a broad pattern', pattern: /\S+@\S+/, bytes: utf8('a@b\n'), shown: utf8('[redacted]\n') },
  {
    name: 'Protobuf with the size of an id',
    pattern: /\d{4}/,
    bytes: latin1('\x08\x01\x12\x044711\x18\x01\x20\x01'),
    shown: latin1('\x08\x01\x12\x04[redacted]\x18\x01\x20\x01'),
  },
  { name: 'data without a match', pattern: /pin/, bytes: latin1('\xff\0\xc3\xa9'), shown: latin1('\xff\0\xc3\xa9') },
])('redact applies to the bytes of $name in a recorded error and in a preview', ({ pattern, bytes, shown }) => {
  const formsOf = (data: Buffer): unknown[] => [
    data,
    new Uint8Array(data),
    new Map([[1, new Uint8Array(data).buffer]]),
  ];
  const error = Object.assign(new Error('failed'), { output: formsOf(bytes) });

  expect(Reflect.get(fromJournalError(toJournalError(error, [pattern])), 'output')).toStrictEqual(formsOf(shown));
  expect(JSON.parse(renderValue([bytes], [pattern]).text)).toEqual([{ base64: shown.toString('base64') }]);
});

it.each([
  { redact: [/\S+@\S+/, /pin=\d+/] },
  { redact: [/[\w.]+@[\w.]+/] },
  { redact: (text: string) => text.replace(/\S+@\S+/g, '#') },
])('a broad rule leaves the binary ids of a recorded error intact (%#)', ({ redact }) => {
  const ids = Array.from({ length: 1_000 }, (_, n) => createHash('sha1').update(`${n}`).digest());

  const error = Object.assign(new Error('failed'), { stack: '' });
  for (const id of ids) {
    Object.assign(error, { id });
    expect(Reflect.get(fromJournalError(toJournalError(error, redact)), 'id')).toEqual(id);
  }
});

it.each(['жанна@example.com', utf8('жанна@example.com')])('/readyz redacts a full key (%#)', async (key) => {
  const world = new World();
  onTestFinished(() => world.end());
  const endpoint = healthEndpoint({ port: 0 });
  const handler = defineHandler({
    name: 'h',
    source: topic('t'),
    subscription: 's',
    type: 'key-shared',
    ordering: 'key',
    orderedNegativeAck: 'disabled',
    maxLaneMessages: 2,
    redact: [/[а-я]+@[\w.]+/],
    redelivery: { backoff: fixedBackoff(60_000) },
    handle: () => retry('later'),
  });
  const runtime = await world.start({ handlers: [handler], plugins: [endpoint] });
  for (let n = 0; n < 5; n++) await world.publish('t', n, { key });
  await world.clock.advanceBy(100);
  const response = await fetch(`http://127.0.0.1:${endpoint.address!.port}/readyz`);

  expect(await response.json()).toMatchObject({ subscriptions: [{ fullKey: '[redacted]' }] });
  expect(runtime.health()[0]?.fullKey).toContain('@example.com');
});

const FILE_SETTINGS = [['TOKEN'], ['OAUTH2_KEY'], ['TLS_CA'], ['TLS_CERT', 'TLS_KEY']];

function connectWith(settings: readonly string[], value: string): void {
  const files = Object.fromEntries(settings.map((name) => [`PULSAR_${name}_FILE`, value]));
  wireFromEnv({}, { PULSAR_URL: 'pulsar+ssl://127.0.0.1:6651', ...files });
}

it.each([
  'hunter2',
  'token:hunter2',
  'Bearer hunter2',
  '"eyJ.hunter2"',
  'data:application/json;base64,hunter2',
  'data:application/json,%7B%22client_secret%22:%22hunter2%22%7D',
  'userId:ann,password:hunter2.key',
  '/9hunter2/A+==',
  'hunter2\0',
  'hunter2'.repeat(40),
])('an error omits a secret in the place of a path (%#)', (value) => {
  for (const settings of FILE_SETTINGS) {
    expect(() => connectWith(settings, value)).toThrow('expected a file path');
    expect(() => connectWith(settings, value)).not.toThrow('hunter2');
  }
});

it.each([join(tmpdir(), 'not-mounted', 'token'), './no-token', 'no-certs/ca.pem'])(
  'an error names a missing file (%#)',
  (path) => {
    for (const settings of FILE_SETTINGS) expect(() => connectWith(settings, path)).toThrow(join(path));
  },
);

it("the official client's log omits a secret in the place of a path", async () => {
  const { logger, log } = new World();
  const module = moduleWithClient(new ScriptedClient());
  const setLogHandler = vi.spyOn(module.Client, 'setLogHandler');
  const tls = { certificateFilePath: 'missing.pem', privateKeyFilePath: 'data:;base64,hunter2' };
  await pulsar({ serviceUrl: 'pulsar+ssl://127.0.0.1:6651', tls, module, logger }).publisher('t', {});

  setLogHandler.mock.lastCall?.[0]?.(3, 'ClientConnection', 1, `cannot open ${Object.values(tls).join(' or ')}`);

  expect(log.at(-1)?.message).toBe('pulsar-client: cannot open missing.pem or [redacted]');
});
