// A real broker with authorization, whose coordinator skips a topic because it was never told about it.
// `npm run campaign -- transaction-unloads` causes the same skips with real unloads.
import { afterAll, afterEach, expect, vi } from 'vitest';
import { TransactionCoordinators } from '../../../src/pulsar/client/cluster/transaction-coordinators.js';
import { WireClient, tokenAuthentication, type WireOptions } from '../../../src/wire.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { receive, texts } from '../../support/received.js';
import { BrokerSecurity } from '../../support/servers/real-pulsar/broker-security.js';
import { testWithBroker } from '../../support/servers/real-pulsar/integration-test.js';
import type { RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';

const security = await BrokerSecurity.create();
afterAll(() => security.remove());
afterEach(() => void vi.restoreAllMocks());
// The default interval, so that a slow machine does not lose its connection.
const settings = { ...security.settings, authenticationRefreshCheckSeconds: 60 };
const test = testWithBroker({ proxies: 0, transactions: true, settings });

const LIMIT = { timeout: 400_000 };
const WAIT_MS = 120_000;
const LONG = { timeoutMs: LIMIT.timeout };
const message = (text: string) => ({ payload: Buffer.from(text), properties: {} });

/** Connects a client, and returns a function that moves the next input to the output in one transaction. */
async function worker({ serviceUrl }: RealPulsar, name: string, options: Partial<WireOptions>) {
  const client = closedAfterTest(new WireClient({ serviceUrl, operationTimeoutMs: WAIT_MS, ...options }));
  const subscribe = (topic: string) => client.subscribe({ topics: [topic], subscription: 's', type: 'shared' });
  const inputs = await subscribe(`${name}-in`);
  const outputs = await subscribe(`${name}-out`);
  const toInput = await client.publisher(`${name}-in`);
  const toOutput = await client.publisher(`${name}-out`);
  const move = async (text: string): Promise<void> => {
    await toInput.publish(message(text));
    const [input] = await receive(inputs, 1, WAIT_MS);
    const transaction = await client.newTransaction(LONG);
    await toOutput.publish(message(text), undefined, { transaction });
    await inputs.acknowledge([input!.id], { transaction });
    await transaction.commit();
  };
  return { move, read: async (count: number) => texts(await receive(outputs, count, WAIT_MS)) };
}

// The case without repeats runs first, because a leftover guard would change its result.
test.for([
  { repeatTransactionOutcomes: false, results: ['later'], backlog: 1 },
  { repeatTransactionOutcomes: true, results: ['skipped', 'later'], backlog: 0 },
])(
  "if a topic is not told of one transaction's commit before the next commits, consumers read $results (repeatTransactionOutcomes: $repeatTransactionOutcomes)",
  LIMIT,
  async ({ repeatTransactionOutcomes, results, backlog }, { broker }) => {
    const name = `skipped-${repeatTransactionOutcomes}`;
    const { move, read } = await worker(broker, name, { repeatTransactionOutcomes });
    const coordinators = TransactionCoordinators.prototype;
    vi.spyOn(coordinators, 'chooseCoordinatorId').mockResolvedValue(0);
    vi.spyOn(coordinators, 'addPartition').mockResolvedValueOnce();
    vi.spyOn(coordinators, 'addSubscription').mockResolvedValueOnce();
    vi.spyOn(coordinators, 'commit').mockImplementationOnce(async function (this: TransactionCoordinators, id) {
      await this.commit(id);
      // This carries the coordinator's low water mark to both topics before the first outcome is repeated.
      await move('later');
    });

    await move('skipped');

    expect(await read(results.length)).toEqual(results);
    await expect
      .poll(async () => (await broker.admin.stats(`${name}-in`)).subscriptions['s']?.msgBacklog, { timeout: WAIT_MS })
      .toBe(backlog);
  },
);

test(
  'a role that is not a superuser can commit transactions, and the client warns once about the missing superuser rights',
  LIMIT,
  async ({ broker }) => {
    for (const namespace of ['public/default', 'pulsar/system']) {
      await broker.admin.call('POST', `/namespaces/${namespace}/permissions/worker`, ['produce', 'consume']);
    }
    const lines: string[] = [];
    const logger = { debug: vi.fn(), info: vi.fn(), warn: (line: string) => void lines.push(line), error: vi.fn() };
    const authentication = tokenAuthentication(security.token('worker'));
    const { move, read } = await worker(broker, 'ordinary', { authentication, logger });

    await move('a');
    await move('b');

    expect(await read(2)).toEqual(['a', 'b']);
    await expect.poll(() => lines.filter((line) => line.includes('super users')), { timeout: WAIT_MS }).toHaveLength(1);
  },
);
