// A planned move without replication, to an empty cluster that gives new messages the ids of old ones.
import { readTopic } from '../drills/cluster.js';
import { notOnce } from '../drills/problems.js';
import { audit, rowsOf } from './audit.js';
import { standbyCommands } from './guide.js';
import { createTopicWithSameIds, type Region } from './regions.js';
import type { DrillResult, Site } from './site.js';
import { until } from '../drills/until.js';

const ORDERS_PER_CLUSTER = 50;

export async function moveDrill(site: Site): Promise<DrillResult> {
  const { east, west, operator, traffic, fullName } = site;
  for (const topic of [fullName('orders'), fullName('payments')]) {
    await createTopicWithSameIds(site, topic);
    // The broker would delete a topic without a subscription before the move.
    for (const { broker } of [east, west]) await broker.admin.createSubscription(topic, 'unused');
  }
  const problems: string[] = [];
  const used: Region[] = [];
  for (const region of [east, west]) {
    used.push(region);
    await operator.follow(standbyCommands(site.tenant), region);
    traffic.moveTo(region);
    await traffic.publish('prices', 'tea', 100);
    await operator.startWorkers(region);
    traffic.start();
    await until(
      `enough orders in ${region.name}`,
      () => traffic.confirmedOrders.size >= ORDERS_PER_CLUSTER * used.length,
    );
    await traffic.finish();
    problems.push(...(await audit(site, used)));
    await operator.stopWorkers('SIGTERM');
  }
  problems.push(
    ...notOnce('orders were not counted once without a key', traffic.confirmedOrders, await rowsOf(site, 'counted')),
  );
  const counts = { moves: 1, 'confirmed orders': traffic.confirmedOrders.size, 'repeated message ids': 0 };
  for (const topic of ['orders', 'payments']) {
    const messages = await Promise.all(used.map((region) => readTopic(region, fullName(topic))));
    const ids = messages.flat().map(({ id }) => `${id.ledgerId}:${id.entryId}`);
    const repeats = ids.length - new Set(ids).size;
    if (repeats === 0) problems.push(`no message id of ${topic} was repeated`);
    counts['repeated message ids'] += repeats;
  }
  return { counts, problems };
}
