// An outbox message stays in the trace of the code that added it.
import { DatabaseSync } from 'node:sqlite';
import { propagation, trace } from '@opentelemetry/api';
import { brokerMessageKey, days, defineHandler, effects, success, topic } from 'pulsework';
import { openTelemetry } from 'pulsework/otel';
import { sqliteOutbox } from 'pulsework/sqlite';
import { memoryOutbox } from 'pulsework/testing';
import { expect, it, onTestFinished, vi } from 'vitest';
import { OtelSdk } from '../../support/fixtures/otel-sdk.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';

it('an outbox message continues the trace of the request or handler that added it, unless the message has a traceparent', async () => {
  new OtelSdk().register();
  onTestFinished(() => OtelSdk.unregister());
  const world = new World();
  onTestFinished(() => world.end());
  const orders = topic('orders');
  const mails = topic('mails');
  const outbox = memoryOutbox({ clock: world.clock });
  const once = effects(orders, { key: brokerMessageKey, scope: 'orders', store: outbox.effects(), ttlMs: days(1) });
  const charge = defineHandler({
    name: 'charge',
    source: orders,
    subscription: 's',
    effects: once,
    handle: (delivery) => {
      outbox.add(once.transaction(delivery), mails.message('handler'));
      return success();
    },
  });
  const addInRequest = (text: string, properties = {}): string =>
    trace.getTracer('shop').startActiveSpan('request', (span) => {
      const tx = outbox.begin();
      outbox.add(tx, mails.message(text, { properties }));
      tx.commit();
      return span.spanContext().traceId;
    });
  const given = '1'.repeat(32);
  const properties = { traceparent: `00-${given}-${'2'.repeat(16)}-01` };

  await outbox.open();
  const withoutRuntime = addInRequest('withoutRuntime');
  await world.start({ handlers: [charge], outbox, telemetry: openTelemetry() });
  const request = addInRequest('request');
  addInRequest('own', properties);
  await world.publish('orders', 1, { properties });
  await world.clock.advanceBy(100);

  const traces = (await world.read('mails')).map((mail) => [
    payloadOf(mail),
    mail.properties['traceparent']?.split('-')[1],
  ]);
  expect(Object.fromEntries(traces)).toEqual({ withoutRuntime, request, own: given, handler: given });
});

/** A SQLite outbox, and a runtime without telemetry that relays it. */
async function relayedOutbox() {
  const world = new World();
  onTestFinished(() => world.end());
  const database = new DatabaseSync(':memory:');
  const outbox = sqliteOutbox({ database, clock: world.clock });
  await world.start({ handlers: [], outbox, telemetry: undefined });
  return async function addAndRelay() {
    database.exec('BEGIN');
    outbox.add(database, topic('mails').message('hello'));
    database.exec('COMMIT');
    await world.clock.advanceBy(5_000);
    return (await world.read('mails')).map(({ properties }) => properties);
  };
}

it('an outbox message continues the trace of its request in a runtime without the telemetry option', async () => {
  new OtelSdk().register();
  onTestFinished(() => OtelSdk.unregister());
  const addAndRelay = await relayedOutbox();

  await trace.getTracer('shop').startActiveSpan('request', async (span) => {
    const { traceId, spanId } = span.spanContext();
    expect(await addAndRelay()).toMatchObject([{ traceparent: `00-${traceId}-${spanId}-01` }]);
  });
});

it('an outbox message gets no trace properties without an SDK', async () => {
  const addAndRelay = await relayedOutbox();

  expect(await addAndRelay()).toEqual([{ 'pulsework-message-id': expect.any(String) }]);
});

it('the error of a propagator is logged, and the outbox message is still added', async () => {
  new OtelSdk().register();
  onTestFinished(() => OtelSdk.unregister());
  propagation.disable();
  const inject = (): never => {
    throw new Error('broken propagator');
  };
  propagation.setGlobalPropagator({ inject, extract: (context) => context, fields: () => [] });
  vi.stubEnv('PULSEWORK_LOG_LEVEL', 'error');
  onTestFinished(() => void vi.unstubAllEnvs());
  const printed = vi.spyOn(console, 'error').mockImplementation(() => undefined);
  onTestFinished(() => printed.mockRestore());
  const addAndRelay = await relayedOutbox();

  expect(await addAndRelay()).toHaveLength(1);
  expect(printed.mock.calls.join()).toContain('broken propagator');
});
