// Another cluster takes over the address, as after a migration or a restore. Its message ids begin lower.
import { expect, onTestFinished, test } from 'vitest';
import { serveBroker } from '../../../src/pulsar/server/broker-server.js';
import { EmbeddedBroker } from '../../../src/embedded.js';
import {
  Runtime,
  days,
  defineHandler,
  success,
  systemClock,
  table,
  topic,
  type Clock,
  type Logger,
} from '../../../src/index.js';
import { wire } from '../../../src/wire.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { PATIENCE_MS } from '../../support/received.js';

const PRICES = 'persistent://public/default/prices';
const yesterday: Clock = { ...systemClock, now: () => Date.now() - days(1) };
const priceChanges = topic<number>(PRICES);

test('a table and a broadcast follow a topic whose message ids have restarted', async () => {
  // An embedded broker derives its first ledger id from the time of its creation.
  const next = closedAfterTest(new EmbeddedBroker({ clock: yesterday }));
  let server = await serveBroker(closedAfterTest(new EmbeddedBroker({ clock: systemClock })));
  onTestFinished(() => server.close());
  const prices = table(priceChanges);
  const received: number[] = [];
  const warnings: string[] = [];
  const logger: Logger = { debug() {}, info() {}, warn: (message) => void warnings.push(message), error() {} };
  const notify = defineHandler({
    ...{ name: 'notify', source: priceChanges, subscription: 'sockets' },
    type: 'broadcast',
    handle: ({ payload }) => (received.push(payload), success()),
  });
  const transport = wire({ serviceUrl: server.serviceUrl });
  const runtime = await Runtime.start({ transport, handlers: [notify], tables: [prices], logger, status: false });
  onTestFinished(async () => {
    await runtime.close();
  });
  const publish = (key: string, value: number) => runtime.publisher(priceChanges).publish(value, { key });
  await Promise.all(Array.from({ length: 3 }, (_, n) => publish(`old-${n}`, n)));
  await expect.poll(() => [prices.size, received.length], { timeout: PATIENCE_MS }).toEqual([3, 3]);

  await server.close();
  server = await serveBroker(next, { port: server.port });
  const stateAfterPublish = async () => (await publish('tea', 500), [prices.size, prices.get('tea'), received.at(-1)]);

  await expect.poll(stateAfterPublish, { timeout: PATIENCE_MS }).toEqual([1, 500, 500]);
  expect(warnings).toContainEqual(expect.stringContaining('broadcast may have missed messages'));
});
