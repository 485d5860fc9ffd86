// What geo-replication needs from each client, as far as one broker can show it. The `regions` campaign has two.
import { Runtime, consoleLogger, defineHandler, poison, success, topic } from 'pulsework';
import { provision } from 'pulsework/operations';
import { pulsar as pulsarTransport } from 'pulsework/pulsar';
import { wire } from 'pulsework/wire';
import { describe, expect } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import type { Addon } from '../../support/pulsar-client/addon.js';
import { test as withAddon } from '../../support/pulsar-client/addon-test.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';
import type { PulsarAdmin } from '../../support/servers/real-pulsar/pulsar-admin.js';

const POSITION = '__MSG_PROP_REPL_SOURCE_POSITION';
const logger = consoleLogger({ level: 'silent' });

const CLIENTS = [
  { client: 'wire()', connect: (serviceUrl: string) => wire({ serviceUrl }) },
  { client: 'pulsar()', connect: (serviceUrl: string, module: Addon) => pulsarTransport({ serviceUrl, module }) },
];

const isReplicated = async (admin: PulsarAdmin, name: string) =>
  (await admin.stats(name)).subscriptions['billing']?.replicated;

describe.each(CLIENTS)('$client', ({ connect }) => {
  withAddon(
    "leaves the replicator's position out of a dead letter and of forwarded properties",
    async ({ pulsar, java, module }) => {
      const transport = connect(pulsar.serviceUrl, module);
      const source = pulsar.newTopic();
      const output = pulsar.newTopic();
      await pulsar.admin.createSubscription(output, 'billing');
      const positions: (string | undefined)[] = [];
      const forward = defineHandler({
        name: 'forward',
        source: topic<string>(source),
        subscription: 'billing',
        handle({ payload, properties }) {
          positions.push(properties[POSITION]);
          return payload === 'bad' ? poison('bad') : success(topic(output).message(payload, { properties }));
        },
      });
      closedAfterTest(await Runtime.start({ transport, handlers: [forward], logger }));
      const properties = { [POSITION]: '7:1', region: 'west' };
      await java.produce(
        pulsar.serviceUrl,
        source,
        ['"good"', '"bad"'].map((value) => ({ value, properties })),
      );

      const { client } = closedAfterTest(wire({ serviceUrl: pulsar.serviceUrl }));
      for (const name of [output, `${source}-billing-DLQ`]) {
        const copy = await (await client.reader({ topic: name, start: 'earliest' })).read(AbortSignal.timeout(60_000));
        expect(copy?.properties).toMatchObject({ region: 'west' });
        expect(copy?.properties).not.toHaveProperty(POSITION);
      }
      expect(positions).toEqual(['7:1', '7:1']);
    },
  );

  withAddon('replicates an existing subscription once the config has the option', async ({ pulsar, module }) => {
    const transport = connect(pulsar.serviceUrl, module);
    const source = pulsar.newTopic();
    await pulsar.admin.createSubscription(source, 'billing');
    const charge = defineHandler({ name: 'charge', source, subscription: 'billing', handle: () => success() });
    closedAfterTest(await Runtime.start({ transport, handlers: [charge], replicateSubscriptionState: true, logger }));

    expect(await isReplicated(pulsar.admin, source)).toBe(true);
  });
});

test('provision replicates a subscription that it created without the option', async ({ pulsar }) => {
  const source = pulsar.newTopic();
  const transport = closedAfterTest(wire({ serviceUrl: pulsar.serviceUrl, adminUrl: pulsar.address.adminUrl }));
  const handlers = [defineHandler({ name: 'charge', source, subscription: 'billing', handle: () => success() })];
  await provision({ handlers }, transport);
  expect(await isReplicated(pulsar.admin, source)).toBe(false);

  const steps = await provision({ handlers, replicateSubscriptionState: true }, transport);
  expect(steps).toContainEqual(expect.objectContaining({ status: 'created', detail: 'replication of "billing"' }));
  expect(await isReplicated(pulsar.admin, source)).toBe(true);
});
