// The adapter on the real addon when a broker is unreachable, silent or rejects it: reports, recovery and shutdown.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Runtime, defineHandler, success } from 'pulsework';
import { pulsar as pulsarTransport } from 'pulsework/pulsar';
import { wire } from 'pulsework/wire';
import { expect, onTestFinished } from 'vitest';
import { bundledProgram } from '../../support/process/bundled-program.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { test } from '../../support/pulsar-client/addon-test.js';
import { SILENT, message, specOf, take } from '../../support/pulsar-client/message-kit.js';
import { PATIENT, observedTransport } from '../../support/pulsar-client/observed-transport.js';
import { texts } from '../../support/received.js';
import { WireServer, type Script } from '../../support/fakes/wire-server.js';

/** Values of the protocol's ServerError. */
const AUTHORIZATION_ERROR = 4;
const SERVICE_NOT_READY = 6;
const QUOTA_EXCEEDED = 7;

test('an unreachable broker degrades health, and the runtime logs the cause', async ({ module }) => {
  const server = await WireServer.start();
  const lines: string[] = [];
  const write = (line: string): void => void lines.push(line);
  const runtime = await Runtime.start({
    transport: pulsarTransport({ module, serviceUrl: server.url }),
    logger: { ...SILENT, warn: write, error: write },
    handlers: [defineHandler({ name: 'h', source: 't', subscription: 's', handle: () => success() })],
  });
  closedAfterTest(runtime);
  await server.close();
  await expect.poll(() => runtime.health()[0]?.reason, PATIENT).toMatch(/disconnected.*Connection refused/);
  expect(runtime.health()[0]?.state).toBe('degraded');
  expect(lines).toContain('progress stalled');
  expect(lines).toContainEqual(expect.stringMatching(/^pulsar-client: .*Connection refused/));
});

test("two transports created from different pulsar-client module objects both receive the native client's log lines", async ({
  module,
}) => {
  const server = await WireServer.start();
  const both = [module, { ...module }].map((each) => observedTransport({ module: each, serviceUrl: server.url }));
  for (const { transport } of both) await transport.publisher('t');
  await server.close();
  for (const { linesWith } of both) await expect.poll(() => linesWith('Connection refused'), PATIENT).not.toEqual([]);
});

test('the transport reports "does not answer" while the broker is frozen, and clears the report when the broker answers again', async ({
  module,
  pulsar,
  proxy,
}) => {
  const { transport, stalls } = observedTransport({ module, serviceUrl: proxy.serviceUrl });
  await transport.subscribe(specOf(pulsar.newTopic()));
  proxy.freeze();
  await expect.poll(() => stalls('connection'), PATIENT).toContain(`${proxy.serviceUrl} does not answer`);
  proxy.heal();
  await expect.poll(() => stalls('connection'), PATIENT).toBe('');
});

test('only a publish that times out is logged as a send timeout, and an idle producer is not', async ({
  module,
  pulsar,
  proxy,
}) => {
  const idle = observedTransport({ module, serviceUrl: pulsar.serviceUrl, sendTimeoutMs: 100 });
  await idle.transport.publisher(pulsar.newTopic());
  const { transport, linesWith } = observedTransport({ module, serviceUrl: proxy.serviceUrl, sendTimeoutMs: 1_000 });
  const publisher = await transport.publisher(pulsar.newTopic());
  proxy.freeze();

  // The idle producer's timer ends about ten times meanwhile.
  await expect(publisher.publish(message('late'), publisher.nextSequenceId())).rejects.toThrow(/time/i);

  await expect.poll(() => linesWith('Send timeout'), PATIENT).not.toEqual([]);
  expect(idle.linesWith('pending messages: 0')).toEqual([]);
  proxy.heal();
});

test.for(['serviceUrl', 'client'])(
  'a consumer whose reconnect is rejected with ConsumerBusy resumes once the subscription is free (transport created with %s)',
  async (option, { module, pulsar, proxy }) => {
    const { serviceUrl } = proxy;
    const client = option === 'client' ? closedAfterTest(new module.Client({ serviceUrl })) : undefined;
    const { transport, stalls } = observedTransport(client ? { module, client } : { module, serviceUrl });
    const other = closedAfterTest(wire({ serviceUrl: pulsar.serviceUrl }));
    const topic = pulsar.newTopic();
    const spec = specOf(topic, { type: 'exclusive' });
    const taking = take(await transport.subscribe(spec), 1);
    proxy.refuse();
    proxy.reset();
    await expect.poll(async () => (await pulsar.admin.stats(topic)).subscriptions['s']?.consumers, PATIENT).toEqual([]);
    const rival = await other.subscribe(spec);
    await expect.poll(() => stalls('connection'), PATIENT).toContain('disconnected');
    proxy.heal();
    await expect.poll(() => stalls('connection'), PATIENT).toContain('ConsumerBusy');
    await rival.close();
    await (await other.publisher(topic)).publish(message('a'), 0);
    expect(texts(await taking)).toEqual(['a']);
    await expect.poll(() => stalls('connection'), PATIENT).toBe('');
  },
);

test('a consumer retries its reconnect while the broker answers ServiceNotReady, and recovers afterwards', async ({
  module,
}) => {
  const script: Script = {};
  const server = closedAfterTest(await WireServer.start(script));
  const { transport, stalls } = observedTransport({ module, serviceUrl: server.url, operationTimeoutMs: 600_000 });
  await transport.subscribe(specOf('t'));
  script.SUBSCRIBE = ({ requestId }, peer) =>
    peer.send('ERROR', { requestId, error: SERVICE_NOT_READY, message: 'Topic is temporarily unavailable' });
  server.peers[0]!.cut();
  await server.command('SUBSCRIBE', 5);
  await expect.poll(() => stalls('connection'), PATIENT).not.toBe('');
  delete script.SUBSCRIBE;
  await expect.poll(() => stalls('connection'), PATIENT).toBe('');
});

/** Closes the producer at its next message and rejects every reconnect. */
function rejectProducers(script: Script, error: number): () => void {
  script.SEND = ({ producerId }, peer) => peer.send('CLOSE_PRODUCER', { producerId, requestId: 0 });
  script.PRODUCER = ({ requestId }, peer) => peer.send('ERROR', { requestId, error, message: 'rejected' });
  return () => {
    delete script.SEND;
    delete script.PRODUCER;
  };
}

test('a publish fails with NOT_ALLOWED after the producer loses its permission, and a new producer works once it is restored', async ({
  module,
}) => {
  const script: Script = {};
  const { transport } = observedTransport({ module, serviceUrl: closedAfterTest(await WireServer.start(script)).url });
  const publisher = await transport.publisher('t');
  const accept = rejectProducers(script, AUTHORIZATION_ERROR);
  await expect(publisher.publish(message('a'), 0)).rejects.toMatchObject({ code: 'NOT_ALLOWED', retriable: false });
  await publisher.close();
  accept();
  expect(await (await transport.publisher('t')).publish(message('a'), 0)).toMatchObject({ ledgerId: 1 });
});

test('the transport reports ProducerBlockedQuotaExceeded while a backlog quota blocks a publish', async ({
  module,
}) => {
  const script: Script = {};
  const { transport, stalls } = observedTransport({
    module,
    serviceUrl: closedAfterTest(await WireServer.start(script)).url,
  });
  const publisher = await transport.publisher('t');
  const accept = rejectProducers(script, QUOTA_EXCEEDED);
  const publishing = publisher.publish(message('a'), 0);
  await expect.poll(() => stalls('publish'), PATIENT).toContain('ProducerBlockedQuotaExceeded');
  accept();
  await publishing;
  expect(stalls('publish')).toBe('');
});

test.for([
  ['reachable', 'supplier'],
  ['unreachable', 'string'],
  ['silent', 'string'],
  ['silent', 'supplier'],
] as const)(
  'the process exits after drain when the broker is %s and the token is a %s',
  async ([broker, token], { module, pulsar, proxy }) => {
    // oxlint-disable-next-line no-unused-expressions -- naming the fixture skips the test if the addon is not built
    module;
    const program = await bundledProgram('test/support/pulsar-client/draining-program.ts');
    const args = [...program, proxy.serviceUrl, pulsar.newTopic(), token];
    const worker = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
    onTestFinished(() => void worker.kill('SIGKILL'));
    let output = '';
    worker.stdout.on('data', (bytes: Buffer) => (output += bytes.toString()));
    await expect.poll(() => output, PATIENT).toBe('ready\n');
    if (broker === 'silent') proxy.freeze();
    if (broker === 'unreachable') {
      proxy.refuse();
      proxy.reset();
    }
    worker.kill('SIGTERM');
    expect(await once(worker, 'close')).toEqual([0, null]);
    expect(output).toBe('ready\ndrained\n');
  },
);

test('destroy() ends pending publish, receive and close calls, and disconnects from a broker that does not answer them', async ({
  module,
}) => {
  const ignore = (): void => undefined;
  const server = closedAfterTest(
    await WireServer.start({ SEND: ignore, CLOSE_PRODUCER: ignore, CLOSE_CONSUMER: ignore }),
  );
  const { transport } = observedTransport({
    module,
    serviceUrl: server.url,
    operationTimeoutMs: 600_000,
    sendTimeoutMs: 600_000,
  });
  const receiving = (await transport.subscribe(specOf('t'))).receive(new AbortController().signal);
  const publishing = (await transport.publisher('t')).publish(message('a'), 0);
  const closing = transport.close();
  transport.destroy();
  await expect(publishing).rejects.toMatchObject({ code: 'ALREADY_CLOSED' });
  expect(await receiving).toBeUndefined();
  await closing;
  await expect.poll(() => server.peers, PATIENT).toEqual([]);
});
