// Under steady traffic, the database is lost, and an operator restores a backup as the guide says.
import { setTimeout as sleep } from 'node:timers/promises';
import { seconds } from 'pulsework';
import { readTopic } from '../drills/cluster.js';
import { listed } from '../drills/problems.js';
import { until } from '../drills/until.js';
import { audit, completedOrders, idsIn } from './audit.js';
import { cancelBackOrders, ordersWithMovedKeys, placeChargedOrders, refundCancelledOrders } from './changed-paths.js';
import { readOrders, type Site } from './site.js';
import { isFromApi, isFromPartner } from './traffic.js';

export interface Plan {
  readonly route: 'replay' | 'reset';
  /** The operator goes back only to the backup, and checks no cancelled order. */
  readonly isWrong: boolean;
  /** Otherwise the workers stop gracefully first. */
  readonly crashesUnderWorkers: boolean;
  readonly count: (what: string, count: number) => void;
}

/** The first order is due between the backup and the loss, and the second after the loss. */
const DELAYS_MS = [seconds(14), seconds(50)];
const CHARGED_IN_BACKUP = 'back-order-early';
const REPLAY = 'Replay the messages';

export async function restoreDrill(site: Site, plan: Plan): Promise<string[]> {
  const { cluster, database, operator, traffic } = site;
  await prepare(site);
  await placeChargedOrders(site, CHARGED_IN_BACKUP);
  for (const [at, delayMs] of DELAYS_MS.entries()) await traffic.placeDelayedOrder(`delayed-${at}`, delayMs);
  await sleep(seconds(6));
  const backupMs = Date.now();
  await database.waitForReplica();
  await database.cutOffReplica();

  await Promise.all(['reminded', 'back-order-late'].map((prefix) => placeChargedOrders(site, prefix)));
  await until('the first delayed order', async () => (await completedOrders(site)).includes('delayed-0'));
  const completed = await completedOrders(site);
  await loseDatabase(site, plan);
  await cancelBackOrders(site);
  await database.promoteReplica();
  const restored = await completedOrders(site);
  const undone = completed.filter((id) => !restored.includes(id));
  plan.count('completed workflows undone by a restore', undone.length);
  plan.count('orders lost in an outbox', await forgetUnpublishedOrders(site, backupMs));

  const sinceMs = plan.isWrong ? backupMs : (await oldestUnfinishedMs(site, restored)) - seconds(1);
  const problems = plan.route === 'replay' ? await replay(site, sinceMs) : await reset(site, sinceMs);
  traffic.startApi();
  await operator.startWorkers(cluster);
  await sleep(seconds(5));
  await traffic.finish();
  const refunded = plan.isWrong ? [] : await refundCancelledOrders(site);
  plan.count('cancelled orders refunded by the check', refunded.length);
  problems.push(...listed('recorded charges were not compensated', refunded, (id) => id.startsWith(CHARGED_IN_BACKUP)));

  plan.count('confirmed orders', traffic.placedMsByOrder.size);
  if (!undone.includes('delayed-0') || !undone.some(isFromPartner) || !undone.some(isFromApi)) {
    problems.push('the backup did not lack every kind of order');
  }
  if ((await readTopic(cluster, `persistent://${site.namespace}/orders-billing-RETRY`)).length === 0) {
    problems.push('no order waited on the retry topic');
  }
  problems.push(...(await audit(site)));
  const moved = ordersWithMovedKeys(site);
  plan.count('payments whose key moved', moved.length);
  if (moved.length === 0) problems.push('no restored run skipped its reminder');
  if (!plan.isWrong && refunded.length === 0) problems.push('no cancellation overtook a payment');
  return problems;
}

async function prepare(site: Site): Promise<void> {
  const { cluster, database, operator, traffic } = site;
  await operator.follow(site.guide.commandsOf('Prepare'), cluster);
  for (const command of ['migrate', 'provision']) await operator.require([command], cluster);
  await Promise.all([database.addReplica(), operator.startWorkers(cluster)]);
  traffic.moveTo(cluster);
  traffic.startApi();
  traffic.start();
  await until('the first completed orders', async () => (await completedOrders(site)).length >= 3);
}

async function loseDatabase({ database, operator, traffic }: Site, { crashesUnderWorkers }: Plan): Promise<void> {
  await traffic.stopApi();
  if (!crashesUnderWorkers) await operator.stopWorkers('SIGTERM');
  await database.crashPrimary();
  if (crashesUnderWorkers) await sleep(seconds(3));
  await operator.stopWorkers('SIGKILL');
}

/** The guide says that an outbox message from after the backup is lost unless it was published. @returns their number */
async function forgetUnpublishedOrders(site: Site, backupMs: number): Promise<number> {
  const { placedMsByOrder } = site.traffic;
  const published = new Set((await readOrders(site)).map(({ orderId }) => orderId));
  const lost = [...placedMsByOrder].filter(([id, ms]) => isFromApi(id) && ms > backupMs && !published.has(id));
  for (const [id] of lost) placedMsByOrder.delete(id);
  return lost.length;
}

/** The guide's rule with nothing to spare. An operator would estimate this time. */
async function oldestUnfinishedMs(site: Site, completed: readonly string[]): Promise<number> {
  const rows = await idsIn(site, 'orders');
  const isFinished = (id: string): boolean => completed.includes(id) && (isFromPartner(id) || rows.includes(id));
  return Math.min(...[...site.traffic.placedMsByOrder].flatMap(([id, ms]) => (isFinished(id) ? [] : ms)));
}

/** @returns what the commands printed against the guide's description */
async function replay({ cluster, guide, operator }: Site, sinceMs: number): Promise<string[]> {
  const explained = (await operator.run(['explain'], cluster)).text.split('\n');
  const unlisted = guide
    .blockOf(REPLAY, 'text')
    .split('\n')
    .filter((line) => !explained.includes(line));
  const problems = unlisted.map((line) => `explain did not print "${line}"`);
  const commands = guide.commandsOf(REPLAY, { SINCE: new Date(sinceMs).toISOString() });
  // The guide's example has only one workflow.
  const others = ['pack', 'report'].map((name) => commands.at(-1)!.replace('checkout', name));
  const described = [...guide.sectionOf(REPLAY).matchAll(/(?<=^\| [^|]*)`([^`]+)`[, ]/gm)].map(
    ([, words = '']) => words,
  );
  for (const command of [...commands, ...others]) {
    const { code, text } = await operator.run(command.split(' ').slice(2), cluster);
    const omissions = text.match(/^(Skipped|\d+ did not run).*/gm) ?? [];
    const isDescribed = omissions.every((line) => described.some((words) => line.includes(words)));
    if (code > 1 || !isDescribed || !/^Replayed .* 0 failed/m.test(text)) {
      problems.push(`"${command}" printed:\n${text}`);
    }
  }
  return problems;
}

/** `--time` counts back from the moment when `pulsar-admin` has started, so a slow command is repeated with more to spare. */
async function reset({ cluster, guide, operator }: Site, sinceMs: number): Promise<string[]> {
  const waiting = guide.commandsOf('Reset the cursors for a large window');
  let spareMs = seconds(3);
  while (waiting.length > 0) {
    const startMs = Date.now();
    const age = `${Math.ceil((startMs - sinceMs + spareMs) / seconds(1))}s`;
    await operator.follow([waiting[0]!.replace('"$AGE"', age)], cluster);
    const tookMs = Date.now() - startMs;
    if (tookMs <= spareMs) waiting.shift();
    else spareMs = 2 * tookMs;
  }
  return [];
}
