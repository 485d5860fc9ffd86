// A redrive or replay continues the trace of its message, and the command exports it before it exits.
import { trace } from '@opentelemetry/api';
import Database from 'libsql';
import { Runtime, consoleLogger, poison, success, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { openTelemetry } from 'pulsework/otel';
import { sqliteOutbox } from 'pulsework/sqlite';
import { wire } from 'pulsework/wire';
import { expect, it, onTestFinished } from 'vitest';
import { serveBroker } from '../../../src/pulsar/server/broker-server.js';
import { DeadLetterWorld, listAll } from '../../support/fixtures/dead-letter-world.js';
import { OtelSdk } from '../../support/fixtures/otel-sdk.js';
import { runCli } from '../../support/fixtures/run-cli.js';

it.each([
  { name: 'redrive', command: 'dead-letters redrive --handler charge', letterCount: 1 },
  // A replay skips a message that has a dead letter.
  { name: 'replay', command: 'replay --handler charge --since 1h', letterCount: 0 },
])('a $name continues the trace through the outbox, and flushes it before onStop', async ({ command, letterCount }) => {
  const sdk = new OtelSdk();
  sdk.register();
  const server = await serveBroker(embedded().broker, {});
  const database = new Database(':memory:');
  onTestFinished(async () => {
    OtelSdk.unregister();
    database.close();
    await server.close();
  });
  const world = new DeadLetterWorld(() => wire({ serviceUrl: server.serviceUrl }));
  const application = { handlers: [world.handler()], logger: consoleLogger({ level: 'silent' }) };
  world.outcome = () => (letterCount > 0 ? poison('a bug') : success());
  const worker = await Runtime.start({ ...application, transport: world.transport(), telemetry: openTelemetry() });
  const traceId = await trace.getTracer('shop').startActiveSpan('request', async (span) => {
    await worker.publisher(topic(world.source)).publish(1);
    return span.spanContext().traceId;
  });
  await expect.poll(() => world.runs).toHaveLength(1);
  await expect.poll(() => listAll(world.letters())).toHaveLength(letterCount);
  await worker.drain();
  const outbox = sqliteOutbox({ database });
  const book = database.transaction(() => outbox.add(database, topic('paid').message(1)));
  world.outcome = () => (book(), success());
  sdk.spans.length = 0;
  const events: string[] = [];
  const tracerProvider = {
    getTracer: (name: string) => sdk.tracerProvider.getTracer(name),
    forceFlush: async () => void events.push(...sdk.spans.map((span) => `export ${span.spanContext().traceId}`)),
  };
  const config = {
    ...application,
    outbox,
    telemetry: openTelemetry({ tracerProvider }),
    onStart: () => outbox.open(),
    onStop: () => void events.push('onStop'),
  };

  const result = await runCli([...command.split(' '), '--yes', '--url', server.serviceUrl], { config });

  expect(result).toMatchObject({ code: 0 });
  expect(events).toEqual([`export ${traceId}`, 'onStop']);
  expect(database.prepare('SELECT headers FROM pulsework_outbox').all()).toEqual([
    { headers: expect.stringContaining(`00-${traceId}-`) },
  ]);
});
