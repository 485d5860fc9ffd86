// A `redact` function can replace ids with pseudonyms. Every report must then show the same pseudonym as the log.
import { defineHandler, seconds, success, topic, type Plugin } from 'pulsework';
import { healthEndpoint } from 'pulsework/plugins';
import { testFleet } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { STATUS_TOPIC } from '../../../src/handlers/status/status-messages.js';

class Locked extends Error {}

const orders = topic<string>('orders');
const receipts = topic<string>('receipts');

const locking: Plugin = {
  name: 'locking',
  aroundPublish(request, next) {
    if (request.topic.endsWith('receipts')) throw new Locked('user 17 of acme is locked');
    return next(request);
  },
};

function reasonsIn(value: unknown): readonly string[] {
  return [...new Set(JSON.stringify(value).match(/user \S+ of \S+ is locked/g))];
}

it('redact applies once to the reason of a stall', async () => {
  const charge = defineHandler({
    name: 'charge',
    subscription: 'billing',
    source: orders,
    outage: [{ dependency: 'accounts', errors: [Locked] }],
    redact: (text) => text.replace(/(?<=user )\d+/g, (id) => String(Number(id) + 100)),
    handle: ({ payload }) => success(receipts.message(payload)),
  });
  const audit = defineHandler({
    name: 'audit',
    subscription: 'audit',
    source: orders,
    redact: [/acme/],
    handle: () => success(),
  });
  const endpoint = healthEndpoint({ host: '127.0.0.1', port: 0 });
  const config = { handlers: [charge, audit], plugins: [locking, endpoint], status: true };
  await using fleet = await testFleet(config, { workers: 1 });

  await fleet.publish(orders, 'A');
  await fleet.advanceBy(seconds(20));

  const { runtime } = fleet.worker(1);
  const readiness = await fetch(`http://127.0.0.1:${endpoint.address?.port}/readyz`);
  const shown = 'user 117 of acme is locked';
  expect(reasonsIn(runtime.stalls())).toEqual([shown]);
  expect(reasonsIn(runtime.health())).toEqual([shown]);
  expect(reasonsIn(await readiness.text())).toEqual([shown]);
  // The stalls of a status report also pass through the `redact` of the other handlers.
  expect(reasonsIn(fleet.published(STATUS_TOPIC).at(-1)?.payload)).toEqual([shown, 'user 117 of [redacted] is locked']);
});
