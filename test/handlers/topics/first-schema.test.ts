// The embedded broker warns of a first schema exactly where Pulsar rejects it. `first-schema.pulsar.test.ts` has the same cases.
import { systemClock, table, type Logger, type Transport } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { startApplication, type PulseworkConfig } from 'pulsework/operations';
import { testRuntime } from 'pulsework/testing';
import { wire } from 'pulsework/wire';
import { describe, expect, it, onTestFinished } from 'vitest';
import { serveBroker } from '../../../src/pulsar/server/broker-server.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { WITH_PLAIN_JSON, WITH_SCHEMA_CODECS, typedHandler, typedStock } from '../../support/fixtures/first-deploys.js';
import { problemLog } from '../../support/problem-log.js';

const WARNING = 'Pulsar would reject this schema';

describe.each([
  { name: 'embedded()', connect: async (broker: EmbeddedBroker): Promise<Transport> => embedded({ broker }) },
  {
    name: 'the development server',
    connect: async (broker: EmbeddedBroker, logger: Logger): Promise<Transport> =>
      wire({ serviceUrl: closedAfterTest(await serveBroker(broker, { logger })).serviceUrl }),
  },
])('a typed handler on a new topic of $name', ({ connect }) => {
  async function problemsAfter(first: PulseworkConfig): Promise<string> {
    const { logger, problems } = problemLog();
    const broker = closedAfterTest(new EmbeddedBroker({ clock: systemClock }));
    // A pattern matches only the topics that exist.
    broker.createSubscription('stock', 'earlier');
    for (const config of [first, { handlers: [typedHandler()] }]) {
      const { runtime } = await startApplication({ ...config, logger }, await connect(broker, logger));
      onTestFinished(async () => {
        await runtime.drain();
      });
    }
    return problems();
  }

  it.each(WITH_SCHEMA_CODECS)('causes no warning after $name with a schema codec', async ({ config }) => {
    expect(await problemsAfter(config())).not.toContain(WARNING);
  });

  it.each(WITH_PLAIN_JSON)('causes a warning after $name of plain JSON', async ({ config }) => {
    expect(await problemsAfter(config())).toContain(WARNING);
  });
});

it('the test kit starts a table and a typed handler of one topic without a warning', async () => {
  const { logger, problems } = problemLog();
  const stock = table(typedStock);
  const payloads = [] as unknown[];
  const kit = closedAfterTest(await testRuntime({ tables: [stock], handlers: [typedHandler(payloads)], logger }));

  await kit.publish(typedStock, { count: 3 }, { key: 'tea' });
  await kit.settled();

  expect(problems()).toBe('');
  expect(payloads).toEqual([{ count: 3 }]);
  expect(stock.get('tea')).toEqual({ count: 3 });
});
