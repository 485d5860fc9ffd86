// Pulsar answers for a partitioned topic with HTTP 200, and leaves out each partition whose broker did not answer.
import { describe, expect, it } from 'vitest';
import { PolicyReader } from '../../../src/tools/operations/doctor/topic-policies.js';
import { createStatsReader, type TopicStatsReader } from '../../../src/tools/operations/monitor/topic-stats.js';
import { wireWithAdminApi, type AdminAnswer } from '../../support/fakes/admin-api.js';

const ORDERS = 'persistent://public/default/orders';
const statsWith = (msgBacklog: number) => ({ subscriptions: { billing: { msgBacklog } } });
const FIRST_ONLY = { [`${ORDERS}-partition-0`]: statsWith(3) };
/** If every partition fails, the list has an empty entry with the topic's own name. */
const NONE = { [ORDERS]: { subscriptions: {} } };

function clusterWith(partitions: object, omitted: AdminAnswer) {
  return wireWithAdminApi(({ path }) => {
    if (path.startsWith('orders/partitioned-')) return [200, { metadata: { partitions: 2 }, partitions }];
    return path.startsWith('orders-partition-') ? omitted : [404];
  });
}

type Transport = Awaited<ReturnType<typeof clusterWith>>;

async function backlogInMonitor(transport: Transport): Promise<number> {
  const read = createStatsReader(transport, new AbortController().signal) as TopicStatsReader;
  return (await read(ORDERS)).reduce((sum, { subscriptions }) => sum + subscriptions['billing']!.msgBacklog, 0);
}

const backlogInDoctor = ({ client }: Transport) =>
  new PolicyReader(client.inspector).fetchBacklogSize(ORDERS, 'billing');

describe.each([
  ['status, rehearse and the dashboard', backlogInMonitor],
  ['doctor and provision', backlogInDoctor],
])('the backlog in %s', (_, backlogOf) => {
  it('includes an omitted partition that answers for itself', async () => {
    expect(await backlogOf(await clusterWith(FIRST_ONLY, [200, statsWith(25)]))).toBe(28);
    expect(await backlogOf(await clusterWith(NONE, [200, statsWith(25)]))).toBe(50);
  });

  it('leaves out a partition that does not exist yet', async () => {
    expect(await backlogOf(await clusterWith(FIRST_ONLY, [404]))).toBe(3);
  });

  it.each([FIRST_ONLY, NONE])('is unknown while an omitted partition fails: %#', async (partitions) => {
    await expect(backlogOf(await clusterWith(partitions, [500]))).rejects.toThrow('HTTP 500');
  });
});

it('doctor finds a terminated partition that the list omits', async () => {
  const { client } = await clusterWith({}, [200, { state: 'Terminated' }]);

  expect(await new PolicyReader(client.inspector).isTerminated(ORDERS)).toBe(true);
});
