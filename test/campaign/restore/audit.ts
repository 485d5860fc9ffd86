// Compares the confirmed orders with the database, the bank and the topics. It uses no part of a worker.
import { setTimeout as sleep } from 'node:timers/promises';
import { seconds } from 'pulsework';
import { readTopic, type StoredMessage } from '../drills/cluster.js';
import { backlogProblems, letterProblems, listed, notOnce } from '../drills/problems.js';
import { tickProblems } from '../drills/ticks.js';
import { PRICE_CENTS, isBackOrder } from './shop.js';
import { readOrders, type Site } from './site.js';
import { isFromApi, isFromPartner } from './traffic.js';

/** Longer than a retry, and than the lease of a killed worker. */
const PATIENCE_MS = seconds(50);

/** Returns the problems that remain once the workers make no more progress. */
export async function audit(site: Site): Promise<string[]> {
  const startMs = Date.now();
  let last = '';
  let changedMs = startMs;
  for (;;) {
    // A repeat could still be in a backlog, so the backlogs are read first.
    const problems = await backlogProblems(site.cluster, site.namespace);
    const wrong = [...(await orderProblems(site)), ...tickProblems(site.bank, startMs)];
    if (wrong.join() !== last) [last, changedMs] = [wrong.join(), Date.now()];
    const isOver = Date.now() - changedMs > PATIENCE_MS;
    problems.push(...wrong);
    if (problems.length === 0 || isOver) problems.push(...(await topicProblems(site)));
    if (problems.length === 0 || isOver) return problems;
    await sleep(seconds(2));
  }
}

export async function completedOrders(site: Site): Promise<string[]> {
  return idsIn(site, "pulsework.workflow WHERE name = 'checkout' AND status = 'completed'");
}

export async function cancelledOrders(site: Site): Promise<string[]> {
  return idsIn(site, "pulsework.workflow WHERE name = 'checkout' AND status = 'cancelled'");
}

export async function idsIn({ database }: Site, table: string): Promise<string[]> {
  return (await database.query<{ id: string }>(`SELECT id FROM ${table}`)).map(({ id }) => id);
}

async function orderProblems(site: Site): Promise<string[]> {
  const orders = [...site.traffic.placedMsByOrder.keys()];
  const rows = await idsIn(site, 'orders');
  const completed = await completedOrders(site);
  const cancelled = await cancelledOrders(site);
  const kept = orders.filter((id) => !isBackOrder(id));
  const centsOwed = (id: string): number => (isBackOrder(id) ? 0 : PRICE_CENTS);
  const effects = [...site.bank.subjectByKey.values()];
  return [
    ...notOnce(
      'orders do not have one row',
      orders.filter((id) => !isFromPartner(id)),
      rows,
    ),
    ...notOnce('orders do not have one booking', kept, await idsIn(site, 'counted')),
    ...['charge', 'parcel', 'shipment'].flatMap((effect) =>
      notOnce(
        `orders do not have one ${effect}`,
        kept.map((id) => `${effect} ${id}`),
        effects,
      ),
    ),
    ...listed('workflows did not complete', kept, (id) => !completed.includes(id)),
    ...listed('workflows were not cancelled', orders.filter(isBackOrder), (id) => !cancelled.includes(id)),
    ...listed('orders have a wrong balance', orders, (id) => site.provider.books.balanceOf(id) !== centsOwed(id)),
  ];
}

async function topicProblems(site: Site): Promise<string[]> {
  const { cluster, namespace, traffic } = site;
  const billed = [...traffic.placedMsByOrder.keys()].filter((id) => !isFromPartner(id));
  const receipts = withoutDuplicates(await readTopic(cluster, `persistent://${namespace}/receipts`));
  const relayed = withoutDuplicates((await readOrders(site)).filter(({ orderId }) => isFromApi(orderId)));
  return [
    ...listed('orders have no receipt', billed, (id) => !receipts.includes(id)),
    ...listed('outbox messages look like duplicates', billed.filter(isFromApi), (id) => !relayed.includes(id)),
    ...(await letterProblems(cluster, namespace)),
  ];
}

/** The orders that remain for a consumer that skips each message id that it has seen. */
function withoutDuplicates(messages: readonly StoredMessage[]): string[] {
  const entries = messages.map(({ properties, orderId }) => [properties['pulsework-message-id'], orderId] as const);
  return [...new Map(entries.toReversed()).values()];
}
