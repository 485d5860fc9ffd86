// Compares the confirmed orders with the database, the bank and the topics. It uses no part of a worker.
import { setTimeout as sleep } from 'node:timers/promises';
import { minutes, seconds } from 'pulsework';
import { readTopic } from '../drills/cluster.js';
import { backlogProblems, letterProblems, listed, notOnce } from '../drills/problems.js';
import { tickProblems } from '../drills/ticks.js';
import type { Region } from './regions.js';
import { isStolen } from './shop.js';
import type { Site } from './site.js';
import { paymentsOf } from './traffic.js';

const LETTERS = 'orders-billing-DLQ';

/** Returns the problems that remain once the workers have had time to finish. @param regions those that hold the topics */
export async function audit(site: Site, regions: readonly Region[]): Promise<string[]> {
  const startMs = Date.now();
  const endMs = Date.now() + minutes(4);
  for (;;) {
    const problems = [...(await orderProblems(site)), ...tickProblems(site.bank, startMs)];
    const isOver = Date.now() > endMs;
    // A repeat could still be in a backlog.
    if (problems.length === 0 || isOver) problems.push(...(await topicProblems(site, regions)));
    if (problems.length === 0) problems.push(...(await orderProblems(site)));
    if (problems.length === 0 || isOver) return problems;
    await sleep(seconds(3));
  }
}

export async function rowsOf({ database }: Site, table: 'orders' | 'counted'): Promise<string[]> {
  return (await database.query<{ id: string }>(`SELECT id FROM ${table}`)).map(({ id }) => id);
}

async function orderProblems(site: Site): Promise<string[]> {
  const { database, bank, traffic } = site;
  const orders = [...traffic.confirmedOrders].filter((id) => !isStolen(id));
  const rows = await rowsOf(site, 'orders');
  const runs = await database.query<{ id: string; text: string }>(
    `SELECT id, result AS text FROM pulsework.workflow WHERE name = 'checkout' AND status = 'completed'`,
  );
  const textById = new Map(runs.map(({ id, text }) => [id, text]));
  return [
    ...notOnce('orders do not have one row', orders, rows),
    ...listed('rows belong to no accepted order', rows, (id) => !orders.includes(id)),
    ...notOnce('orders do not have one charge', orders, [...bank.subjectByKey.values()]),
    ...listed('workflows did not complete', orders, (id) => !textById.has(id)),
    ...listed(
      'workflows did not get each payment once',
      textById.keys(),
      (id) => !textById.get(id)!.includes(paymentsOf(id).join()),
    ),
  ];
}

async function topicProblems({ tenant, traffic, fullName }: Site, regions: readonly Region[]): Promise<string[]> {
  const ordersOn = async (topic: string): Promise<Set<string>> => {
    const messages = await Promise.all(regions.map((region) => readTopic(region, topic)));
    return new Set(messages.flat().map(({ orderId }) => orderId));
  };
  const receipts = await ordersOn(fullName('receipts'));
  const letters = await ordersOn(fullName(LETTERS));
  const problems = [
    ...listed('orders have no receipt', traffic.confirmedOrders, (id) => !isStolen(id) && !receipts.has(id)),
    ...listed(
      'orders lack their dead letter, or have a wrong one',
      traffic.confirmedOrders,
      (id) => isStolen(id) !== letters.has(id),
    ),
  ];
  for (const region of regions) problems.push(...(await letterProblems(region, `${tenant}/shop`, fullName(LETTERS))));
  return [...problems, ...(await backlogProblems(regions.at(-1)!, `${tenant}/shop`))];
}
