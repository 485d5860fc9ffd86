// The adapter's options, and its errors for a missing package or addon.
import type * as RealModule from 'pulsar-client';
import { PulseworkError, Runtime, defineHandler, success, type SubscriptionSpec } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { pulsar, type OfficialClient, type OfficialModule, type PulsarOptions } from 'pulsework/pulsar';
import { wire } from 'pulsework/wire';
import { expect, it, vi } from 'vitest';
import { safeTokenSupplier } from '../../../../src/pulsar/official/token-supplier.js';
import { loadOfficialModule } from '../../../../src/pulsar/official/official-client.js';
import { problemLog } from '../../../support/problem-log.js';
import { SILENT, specOf } from '../../../support/pulsar-client/message-kit.js';
import { ScriptedClient, moduleWithClient, turn } from '../../../support/pulsar-client/scripted-client.js';

const serviceUrl = 'pulsar://localhost:6650';
const problemsOf = (options: unknown): readonly string[] => {
  try {
    pulsar(options as PulsarOptions);
    return [];
  } catch (error) {
    return (error as { readonly problems: readonly string[] }).problems;
  }
};

it('pulsar() reports all invalid and unknown options together (R11)', () => {
  const problems = problemsOf({
    serviceUrl: 'http://x',
    operationTimeoutMs: '30',
    ioThreads: 0,
    compression: 'gzip',
    keyHash: 'boost',
    maxPendingMesages: 5,
    tls: { validateHostname: 'yes', certificateFilePath: 'x' },
    authentication: { method: 'token', token: '' },
  });
  expect(problems.map((problem) => /"([\w.]+)"/.exec(problem)?.[1])).toEqual([
    'maxPendingMesages',
    'serviceUrl',
    'operationTimeoutMs',
    'ioThreads',
    'compression',
    'keyHash',
    'authentication.token',
    'tls.validateHostname',
    'tls',
    'tls.certificateFilePath',
  ]);
});

it('pulsar() accepts only the built-in client as "readers"', () => {
  expect(problemsOf({ serviceUrl, readers: wire({ serviceUrl }) })).toEqual([]);
  for (const readers of [embedded(), pulsar({ serviceUrl }), wire, { serviceUrl }, true, null]) {
    expect(problemsOf({ serviceUrl, readers })).toEqual([expect.stringContaining('"readers" must be the result of')]);
  }
});

it('pulsar() rejects a key hash that "readers" does not share', () => {
  const readers = wire({ serviceUrl });

  expect(problemsOf({ serviceUrl, readers, keyHash: 'murmur3' })).toEqual([
    expect.stringContaining('producer.keyHash'),
  ]);
  expect(problemsOf({ serviceUrl, readers, keyHash: 'java' })).toEqual([]);
  expect(problemsOf({ serviceUrl, keyHash: 'murmur3' })).toEqual([]);
});

it.each(['close', 'destroy'] as const)('%s() also ends "readers"', async (method) => {
  const readers = wire({ serviceUrl });
  const end = vi.spyOn(readers, method);

  await pulsar({ serviceUrl, readers })[method]();

  expect(end).toHaveBeenCalledOnce();
});

it('pulsar() rejects numbers that the addon would truncate to 32 bits (R11)', () => {
  const names = ['operationTimeoutMs', 'connectTimeoutMs', 'sendTimeoutMs', 'maxPendingMessages'] as const;
  for (const name of names) {
    expect(problemsOf({ serviceUrl, [name]: 2 ** 31 })).toEqual([expect.stringContaining(`"${name}" must be at most`)]);
    expect(problemsOf({ serviceUrl, [name]: 2 ** 31 - 1 })).toEqual([]);
  }
  expect(problemsOf({ serviceUrl, ioThreads: 1_001 })).toHaveLength(1);
});

it('the previous token is reused when the token supplier returns no token, even if the logger throws (R11)', async () => {
  const thrower = (): never => {
    throw new Error('this logger throws');
  };
  const tokens = ['first', undefined];
  const supplier = safeTokenSupplier(() => tokens.shift() as string, { ...SILENT, warn: thrower });
  expect([await supplier(), await supplier()]).toEqual(['first', 'first']);
});

it('option errors contain no secrets', () => {
  const authentication = { method: 'basic', username: 'me', password: 42, passwort: 'hunter2' };
  expect(JSON.stringify(problemsOf({ serviceUrl, authentication }))).not.toMatch(/hunter2|42/);
});

it.each([
  ['nothing', undefined],
  ['no service URL', {}],
  ['a client without methods', { client: {} }],
  ['an invalid module', { serviceUrl, module: {} }],
  ['an unknown authentication method', { serviceUrl, authentication: { method: 'kerberos' } }],
  ['a logger without methods', { serviceUrl, logger: {} }],
])('pulsar() rejects %s', (_, options) => {
  expect(problemsOf(options).length).toBeGreaterThan(0);
});

it('pulsar() rejects serviceUrl and ioThreads when an existing client is passed too', () => {
  const client = { subscribe() {}, createProducer() {}, getPartitionsForTopic() {}, close() {} };
  expect(problemsOf({ client })).toEqual([]);
  expect(problemsOf({ client, serviceUrl, ioThreads: 2 })).toHaveLength(2);
});

/** Nothing connects: what is wrong is refused before. */
const spec: SubscriptionSpec = {
  topics: ['t'],
  subscription: 's',
  type: 'shared',
  initialPosition: 'earliest',
  prefetch: 1,
  consumerName: 'c',
};

it.each([
  ['a type in the wrong case', { type: 'Shared' }, 'CONFIGURATION_INVALID'],
  ['no topics', { topics: [] }, 'CONFIGURATION_INVALID'],
  ['a NUL in the subscription', { subscription: 'a\0b' }, 'CONFIGURATION_INVALID'],
  ['an unknown field', { deadLetterPolicy: {} }, 'CONFIGURATION_INVALID'],
  ['a malformed topic', { topics: ['persistent://a'] }, 'TOPIC_NAME_INVALID'],
  ['a NUL in the topic', { topics: ['a\0b'] }, 'NOT_SUPPORTED'],
  ['a prefetch of 0', { prefetch: 0 }, 'NOT_SUPPORTED'],
])('subscribe rejects %s before calling the native addon (R3, R11)', async (_, more, code) => {
  const client = new ScriptedClient();
  client.finishCloses();
  const transport = pulsar({ serviceUrl, module: moduleWithClient(client) });
  await expect(transport.subscribe({ ...spec, ...more } as SubscriptionSpec)).rejects.toMatchObject({ code });
  await transport.close();
  expect(client.consumers).toEqual([]);
});

it.each([
  ['in its initial subscription name', { initialSubscription: 'a\0b' }],
  ['in its producer name', { producerName: 'a\0b' }],
])('creating a publisher with a NUL %s fails before calling the native addon (R11)', async (_where, request) => {
  const client = new ScriptedClient();
  client.finishCloses();
  const transport = pulsar({ serviceUrl, module: moduleWithClient(client) });
  const opening = transport.publisher('t', request);
  await expect(opening).rejects.toMatchObject({ code: 'CONFIGURATION_INVALID' });
  await transport.close();
  expect([...client.consumers, ...client.producers]).toEqual([]);
});

it('the transport creates its client lazily, and rejects calls after an early close (R12)', async () => {
  const client = new ScriptedClient();
  const transport = pulsar({ serviceUrl, module: moduleWithClient(client) });
  await turn();
  expect(client.constructed).toBe(false);
  await transport.close();
  await transport.close();
  await expect(transport.subscribe(spec)).rejects.toMatchObject({ code: 'ALREADY_CLOSED' });
  await expect(transport.publisher('t')).rejects.toMatchObject({ code: 'ALREADY_CLOSED' });
});

it('a client passed in by the caller stays open when the transport closes', async () => {
  let closed = 0;
  const client = {
    subscribe: () => Promise.reject(new Error('Failed to create consumer: ConsumerBusy')),
    createProducer: () => Promise.reject(new Error('Failed to create producer: ProducerBusy')),
    getPartitionsForTopic: (topic: string) => Promise.resolve([topic]),
    close: async () => void (closed += 1),
  } satisfies OfficialClient;
  const transport = pulsar({ client, module: moduleWithClient(new ScriptedClient()) });
  await expect(transport.subscribe(spec)).rejects.toMatchObject({ code: 'CONSUMER_BUSY' });
  await expect(transport.publisher('t')).rejects.toMatchObject({ code: 'PRODUCER_BUSY' });
  await transport.close();
  expect(closed).toBe(0);
});

const failing = (code: string, text: string) => () => Promise.reject(Object.assign(new Error(text), { code }));

it('a missing pulsar-client package and a missing addon give different errors (R12)', async () => {
  const missing = failing('ERR_MODULE_NOT_FOUND', "Cannot find package 'pulsar-client' imported from /app/x.js");
  await expect(loadOfficialModule(missing)).rejects.toMatchObject({
    code: 'PEER_NOT_INSTALLED',
    message: expect.stringContaining('npm install pulsar-client') as string,
  });
  const noAddon = failing('MODULE_NOT_FOUND', "Cannot find module '/app/pulsar-client/lib/binding/pulsar.node'");
  await expect(loadOfficialModule(noAddon)).rejects.toMatchObject({
    code: 'PEER_NOT_LOADABLE',
    message: expect.stringContaining('pulsework/wire') as string,
  });
  await expect(loadOfficialModule(() => Promise.resolve({}))).rejects.toMatchObject({ code: 'PEER_NOT_LOADABLE' });
});

it('a pulsar-client package with missing functions is rejected with their names (R12)', async () => {
  const module = moduleWithClient(new ScriptedClient());
  const statics = { latest: () => undefined, deserialize: () => undefined };
  const old = { ...module, MessageId: Object.assign(() => undefined, statics) };
  const message = expect.stringContaining('MessageId.earliest: install version 1.18') as string;
  await expect(loadOfficialModule(() => Promise.resolve({ default: old }))).rejects.toMatchObject({
    code: 'PEER_NOT_LOADABLE',
    message,
  });
  expect(problemsOf({ serviceUrl, module: { ...module, Client: class {} } })).toEqual([
    expect.stringContaining('Client.setLogHandler, Client#subscribe'),
  ]);
});

it('a CommonJS pulsar-client package is found under its default export', async () => {
  const module = moduleWithClient(new ScriptedClient());
  expect(await loadOfficialModule(() => Promise.resolve({ default: module }))).toBe(module);
});

it('with the default pulsar-client import, a publisher fails with a PulseworkError if the addon or the broker is missing (R12)', async () => {
  const transport = pulsar({ serviceUrl: 'pulsar://localhost:1', operationTimeoutMs: 1_000 });
  const failure: unknown = await transport.publisher('t').catch((error: unknown) => error);
  // Where the addon loads, it is the broker that is missing.
  expect(failure).toBeInstanceOf(PulseworkError);
  expect(['PEER_NOT_LOADABLE', 'CONNECTION_LOST']).toContain((failure as PulseworkError).code);
  await transport.close();
});

it("the types of pulsar-client are assignable to the adapter's interfaces", () => {
  const fits = (real: typeof RealModule): OfficialModule => real;
  const client = (real: RealModule.Client): OfficialClient => real;
  expect([fits, client]).toHaveLength(2);
});

it.each<{ name: string; more: Partial<SubscriptionSpec>; warnings: number }>([
  { name: 'an ordered Key_Shared subscription', more: { type: 'key-shared' }, warnings: 1 },
  { name: 'a Shared subscription', more: { type: 'shared' }, warnings: 0 },
  { name: 'a subscription without order', more: { type: 'key-shared', isUnordered: true }, warnings: 0 },
  { name: 'a subscription that needs no keys', more: { type: 'key-shared', mayLackKeys: true }, warnings: 0 },
])('two messages without a key on $name cause $warnings warnings', async ({ more, warnings }) => {
  const client = new ScriptedClient();
  const { logger, problems } = problemLog();
  const transport = pulsar({ serviceUrl, module: moduleWithClient(client), logger });
  const subscription = await transport.subscribe(specOf('persistent://public/default/t', more));
  for (const entryId of [0, 1]) {
    const received = subscription.receive(new AbortController().signal);
    await turn();
    await client.consumers[0]!.deliver(entryId, 'text');
    await received;
  }
  client.finishCloses();
  await transport.close();

  expect(problems().match(/without a key/g) ?? []).toHaveLength(warnings);
});

it('a handler with key ordering warns of a message without a key', async () => {
  const client = new ScriptedClient();
  const { logger, problems } = problemLog();
  const transport = pulsar({ serviceUrl, module: moduleWithClient(client), logger });
  const handler = defineHandler({
    name: 'charge',
    source: 'orders',
    subscription: 'billing',
    type: 'key-shared',
    ordering: 'key',
    handle: () => success(),
  });
  const runtime = await Runtime.start({ transport, handlers: [handler], logger: SILENT });
  const consumer = client.consumers[0]!;
  await expect.poll(() => consumer.receives.open).not.toEqual([]);

  await consumer.deliver(0, '1');
  await expect.poll(() => consumer.acknowledged).toHaveLength(1);
  client.finishCloses();
  await runtime.close();

  expect(problems()).toContain('without a key');
});
