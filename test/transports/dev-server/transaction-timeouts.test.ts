// The development server aborts a transaction at its timeout, as Pulsar does.
import { expect, test } from 'vitest';
import { serveBroker } from '../../../src/pulsar/server/broker-server.js';
import { embedded } from '../../../src/embedded.js';
import { FakeClock } from '../../../src/testing/faults/fake-clock.js';
import { WireClient } from '../../../src/wire.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { message, specOf, take } from '../../support/pulsar-client/message-kit.js';
import { texts } from '../../support/received.js';

test('the transaction of a dead worker blocks its topic only until its timeout', async () => {
  // The server writes to its sockets on the next turn, which must come by itself.
  const clock = Object.assign(new FakeClock(), { nextTurn: (run: () => void) => void setImmediate(run) });
  const transport = closedAfterTest(embedded({ clock }));
  const { broker } = transport;
  const { serviceUrl } = closedAfterTest(await serveBroker(broker));
  const subscription = await transport.subscribe(specOf('results'));
  const worker = new WireClient({ serviceUrl });
  const transaction = await worker.newTransaction({ timeoutMs: 30_000 });
  await (await worker.publisher('results')).publish(message('unfinished'), undefined, { transaction });
  worker.destroy();
  await broker.publish('results', message('plain'));
  const delivered = (): number | undefined => broker.stats('results').subscriptions.get('s')?.unacked;

  await clock.advanceBy(29_000);
  expect(delivered()).toBe(0);
  await clock.advanceBy(1_000);
  expect(delivered()).toBe(1);
  expect(texts(await take(subscription, 1))).toEqual(['plain']);
});
