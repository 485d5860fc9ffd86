// The incident of the restore drills: orders in every state lose their latest writes. It also audits their repair.
import { setTimeout as sleep } from 'node:timers/promises';
import { seconds } from 'pulsework';
import type { HealthyWork } from '../../healthy-work.js';
import { each, numbered } from '../../numbered.js';
import type { Site } from '../../site.js';
import {
  complete,
  connectClient,
  expectInvoices,
  openShop,
  order,
  orderAndPay,
  sendMails,
  SHIPPED,
  untilCaughtUp,
} from './shop.js';
import { takeBackup } from './steps.js';

export interface LostWrites {
  readonly healthy: HealthyWork;
  /** The start time that the guide leads to. */
  readonly since: Date;
}

const LOST_MAILS = numbered('lost-mail', 3);
const NEW_MAILS = numbered('new-mail', 3);
const UNSHIPPED = ['refunded', 'terminated', 'cancelled', 'withdrawn'];
/** The timeout of the shop's `hasty` orders. */
const PAYMENT_LIMIT_MS = seconds(45);

/** Ends with the backup restored, and the workers stopped. */
export async function loseWrites(site: Site): Promise<LostWrites> {
  const { ledger } = site;
  const opening = new Date();
  const healthy = await openShop(site);
  const client = await connectClient(site);
  const repairShipping = ledger.disturb('ship', 'fails', UNSHIPPED);
  const finishInvoice = ledger.disturb('price', 'hangs', ['invoice of slow']);
  await complete(site, ['old', 'slow']);
  await orderAndPay(site, ['refunded']);
  await site.until('a failed shipment', () => ledger.attemptsOf('ship', 'refunded') > 0);
  await order(site, ['paused', 'withdrawn', 'hasty']);
  const timeoutAtMs = Date.now() + PAYMENT_LIMIT_MS;

  const backupTime = new Date();
  const restoreBackup = await takeBackup(site);
  finishInvoice();
  await site.publishIds('payments', ['hasty', 'withdrawn']);
  await site.run('pulsework workflows pause checkout paused');
  await site.publishIds('payments', ['paused']);
  await orderAndPay(site, ['terminated', 'cancelled']);
  await complete(site, ['lost']);
  await client.start('checkout', { id: 'direct', input: 'direct' });
  await sendMails(site, LOST_MAILS);
  await site.until('the failed shipments', () => UNSHIPPED.every((id) => ledger.attemptsOf('ship', id) > 0));
  await client.handle('checkout', 'terminated').terminate();
  for (const id of ['refunded', 'cancelled']) await client.cancel('checkout', id);
  await site.expectEffects({ hasty: SHIPPED, ...each(['refunded', 'cancelled'], ['charge', 'refund']) });
  await untilCaughtUp(site);

  await site.stopWorkers();
  await site.servers.database!.crash();
  repairShipping();
  await restoreBackup();
  // The restored run of `hasty` lacks its payment, and must be overdue.
  await sleep(Math.max(0, timeoutAtMs - Date.now()));
  const goesBack = site.section('Choose the time').says('before the oldest message that was unfinished at the backup');
  return { healthy, since: goesBack ? opening : backupTime };
}

/** Steps 3 and 4. A customer also withdraws an order meanwhile. */
export async function repeatCalls(site: Site): Promise<void> {
  const steps = site.section('Restore and replay');
  const client = await connectClient(site);
  if (steps.says('repeat the `start()`, `signal()`, `cancel()` and `terminate()` calls')) {
    await client.start('checkout', { id: 'direct', input: 'direct' });
    await client.handle('checkout', 'terminated').terminate();
    await client.cancel('checkout', 'cancelled');
  }
  if (steps.says('pause those again')) {
    const pause = site.section('Pause workflows while you fix a bug', 'repair-workflows').block(0);
    await site.paste(pause, { names: { ingest: 'checkout paused' } });
  }
  if (steps.says('cancel each order that the provider has refunded')) await client.cancel('checkout', 'refunded');
  await client.cancel('checkout', 'withdrawn');
}

/** Step 7. */
export async function checkCancelledOrders(site: Site): Promise<void> {
  await site.untilStatus('checkout', 'withdrawn', 'cancelled');
  if (!site.section('Restore and replay').says('[Check the cancelled orders]')) return;
  const lists = await site.paste(site.section('Check the cancelled orders').block(0));
  for (const line of lists.flatMap(({ output }) => output.match(/^\{.*/gm) ?? [])) {
    const { id } = JSON.parse(line) as { id: string };
    if (site.ledger.effectsOf(id).at(-1) !== 'charge') continue;
    await fetch(`${site.ledger.url}?action=refund&id=${id}`, { method: 'POST' });
  }
}

export async function audit(site: Site, { healthy }: LostWrites): Promise<void> {
  await site.publishIds('payments', ['direct']);
  await sendMails(site, NEW_MAILS);
  await healthy.audit();
  await untilCaughtUp(site);
  const shipped = ['old', 'slow', 'hasty', 'lost'];
  for (const id of shipped) await site.untilStatus('checkout', id, 'completed');
  await site.expectEffects({
    ...each([...shipped, 'direct'], SHIPPED),
    ...each(['refunded', 'cancelled', 'withdrawn'], ['charge', 'refund']),
    ...each([...LOST_MAILS, ...NEW_MAILS], ['mail']),
    terminated: ['charge'],
    paused: [],
  });
  await expectInvoices(site, [...shipped, ...UNSHIPPED, 'paused', ...healthy.ids]);

  await site.run('pulsework workflows unpause checkout paused');
  await site.expectEffects({ paused: SHIPPED });
}
