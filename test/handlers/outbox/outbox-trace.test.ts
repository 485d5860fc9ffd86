// An outbox message stays in the trace of the code that added it.
import { trace } from '@opentelemetry/api';
import { brokerMessageKey, days, defineHandler, effects, success, topic } from 'pulsework';
import { openTelemetry } from 'pulsework/otel';
import { memoryOutbox } from 'pulsework/testing';
import { expect, it, onTestFinished } from 'vitest';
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

  await outbox.open({ telemetry: openTelemetry() });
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
