// Pulsar skips a ledger that it deletes during a read, which can happen when a compaction ends during a table's load.
// That race cannot be timed, so these tests hide a ledger's messages from one pass over the compacted view.
import { Runtime, table, topic } from 'pulsework';
import { WireClient, wire } from 'pulsework/wire';
import { expect, onTestFinished, vi } from 'vitest';
import { TableContents } from '../../../src/handlers/tables/table-contents.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';

const LEDGERS = [{ tea: 1, jam: 2 }, { tea: 3, rye: 4 }, { oat: 5 }];

async function createPrices(pulsar: SharedPulsar) {
  const name = pulsar.newTopic();
  await pulsar.admin.createTopic(name);
  await pulsar.admin.createSubscription(name, '__compaction');
  const client = closedAfterTest(new WireClient({ serviceUrl: pulsar.serviceUrl }));
  for (const ledger of LEDGERS) {
    await pulsar.admin.unload(name);
    const publisher = await client.publisher(name, { batching: false });
    for (const [key, value] of Object.entries(ledger)) {
      await publisher.publish({ key, payload: Buffer.from(String(value)), properties: {} });
    }
    await publisher.close();
  }
  return table(topic<number>(name));
}

test.for([
  { pass: 1, skipped: 'nothing', values: [], passes: 2 },
  { pass: 1, skipped: 'the first ledger', values: [1, 2], passes: 4 },
  { pass: 1, skipped: 'a later ledger', values: [3, 4], passes: 4 },
  { pass: 1, skipped: 'the rest of a ledger', values: [4], passes: 4 },
  { pass: 2, skipped: 'a later ledger', values: [3, 4], passes: 3 },
])('a table gets every value if pass $pass skips $skipped', async ({ pass, values, passes }, { pulsar }) => {
  const prices = await createPrices(pulsar);
  const transport = wire({ serviceUrl: pulsar.serviceUrl });
  const open = transport.reader.bind(transport);
  const hidden = new Set(values.map(String));
  let passCount = 0;
  vi.spyOn(transport, 'reader').mockImplementation(async (...args) => {
    const reader = await open(...args);
    if (args[3]?.readCompacted !== true || ++passCount !== pass) return reader;
    const readAny = reader.read.bind(reader);
    const read: typeof readAny = async (signal) => {
      const message = await readAny(signal);
      return message && hidden.has(Buffer.from(message.payload!).toString()) ? read(signal) : message;
    };
    return Object.assign(reader, { read, takePrefetched: undefined });
  });
  const endOfLoad = vi.spyOn(TableContents.prototype, 'removeUnconfirmed');
  onTestFinished(() => endOfLoad.mockRestore());
  const logger = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };

  const runtime = await Runtime.start({ transport, handlers: [], tables: [prices], logger });
  onTestFinished(async () => {
    await runtime.close();
  });
  await expect.poll(() => endOfLoad).toHaveBeenCalled();

  expect(Object.fromEntries(prices)).toEqual({ tea: 3, jam: 2, rye: 4, oat: 5 });
  expect(passCount).toBe(passes);
  expect(JSON.stringify(logger.warn.mock.calls).includes('table missed messages')).toBe(passes === 4);
});
