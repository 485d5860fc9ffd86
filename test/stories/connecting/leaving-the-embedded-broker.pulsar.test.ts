// A service moves from the embedded broker to Pulsar, as docs/guides/integrations/embedded-broker.md describes.
import { Runtime, consoleLogger, defineHandler, success, topic, type Delivery, type Transport } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { wire } from 'pulsework/wire';
import { expect } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';

test.for([
  { name: 'takes a new value if they were cleared', clearsPositions: true, limit: 2 },
  { name: 'ignores a new value if they were kept', clearsPositions: false, limit: 1 },
])('a handler that compares positions $name', async ({ clearsPositions, limit }, { pulsar }) => {
  const source = topic<number>(pulsar.newTopic());
  const row = { limit: 0, position: '' };
  const seen: number[] = [];
  function handle({ payload, position }: Delivery<number>) {
    if (row.position <= position) Object.assign(row, { limit: payload, position });
    seen.push(payload);
    return success();
  }
  async function setLimit(transport: Transport, value: number) {
    const handlers = [defineHandler({ name: 'set', subscription: 'accounts', source, handle })];
    const logger = consoleLogger({ level: 'silent' });
    const runtime = closedAfterTest(await Runtime.start({ transport, handlers, logger }));
    await runtime.publisher(source).publish(value);
    await expect.poll(() => seen).toContain(value);
  }
  await setLimit(embedded(), 1);

  if (clearsPositions) row.position = '';
  await setLimit(wire({ serviceUrl: pulsar.serviceUrl }), 2);

  expect(row.limit).toBe(limit);
});
