// The drills for runs that do not end after their cancellation.
import {
  CHECKOUT,
  failShipments,
  letOrdersPass,
  openShop,
  PAID,
  placeOrders,
  REFUNDED,
  SHIPPED,
  untilAll,
  type Shop,
} from '../../checkout-orders.js';
import type { Drill } from '../../drill.js';
import type { Site } from '../../site.js';
import { connectClient, expectAtEnd, untilTried } from '../../workflow-runs.js';

const HEADING = 'A cancelled workflow does not end';

function untilShown(site: Site, id: string, text: RegExp): Promise<void> {
  const show = `pulsework workflows show checkout ${id}`;
  return site.until(`${text} in the timeline of ${id}`, async () => text.test(await site.run(show)));
}

/** Cancels an order whose shipment hangs before it has had an effect, and then replaces the worker. */
async function cancelAndDeploy(site: Site, { workflows }: Shop, id: string, release: string): Promise<void> {
  const connections = site.ledger.attemptsOf('connect', 'courier');
  const repairNetwork = site.ledger.disturb('connect', 'hangs', ['courier']);
  await placeOrders(site, [{ id, connectsFirst: true }]);
  await untilTried(site, 'connect', 'courier', connections + 1);
  await workflows.cancel('checkout', id);
  await untilShown(site, id, /cancel/);
  await site.stopWorkers();
  repairNetwork();
  await site.deploy(release);
}

export const hangingShipment: Drill = {
  title: 'a cancelled order whose shipment hangs is only refunded after the deploy, but ships after a mere restart',
  sections: [HEADING],
  service: CHECKOUT,
  async run(site) {
    const section = site.section(HEADING);
    const shop = await openShop(site);
    await cancelAndDeploy(site, shop, 'restarted', 'first');
    await expectAtEnd(site, 'checkout', { restarted: [...SHIPPED, 'refund', 'release'] });

    const checksSignal = section.says('| Deploy a step that checks `signal` first');
    await cancelAndDeploy(site, shop, 'A-1', checksSignal ? 'checks-signal' : 'first');
    await expectAtEnd(site, 'checkout', { 'A-1': REFUNDED });
    section.requireWarning('Do not merely restart the worker of a step that hangs');
    site.section('A step hangs').requireWarning('The step then runs again, even if its run was cancelled');
  },
};

export const remotePayment: Drill = {
  title: 'a cancelled order that waits for a remote payment is refunded, and a terminated one stays charged',
  sections: [HEADING],
  service: new URL('../../services/remote-payments.ts', import.meta.url),
  async run(site) {
    const section = site.section(HEADING);
    const terminate = section.block(0);
    await site.startWorker();
    const workflows = await connectClient(site, ['checkout']);
    const start = (id: string) => workflows.start('checkout', { id, input: id });
    site.keepBusy({ send: start, effects: ['charge', 'ship'] });
    await site.run('pulsework pause charge');
    for (const id of ['A-1', 'terminated']) {
      await start(id);
      await untilShown(site, id, /sent/);
      await workflows.cancel('checkout', id);
    }

    if (!section.says('| Waits for a remote step | Bring its service back')) await site.paste(terminate);
    await site.paste(terminate, { names: { 'A-1': 'terminated' } });
    await site.untilStatus('checkout', 'terminated', 'terminated');
    await site.run('pulsework resume charge');
    await site.expectEffects({ 'A-1': ['charge', 'refund'], terminated: ['charge'] });
    await expectAtEnd(site, 'checkout', { 'A-1': ['charge', 'refund'], terminated: ['charge'] });
    section.requireWarning('Do not terminate a run that waits for a remote step', terminate);
  },
};

export const lingeringRuns: Drill = {
  title: "the table's remedies refund each cancelled run once, and a termination undoes nothing",
  sections: [HEADING],
  service: CHECKOUT,
  async run(site) {
    const section = site.section(HEADING);
    const terminate = section.block(0);
    const retry = site.section('Continue a stuck workflow').block(1);
    const shop = await openShop(site);
    const repairBank = site.ledger.disturb('refund', 'fails', ['stuck']);
    const endHang = site.ledger.disturb('ship', 'hangs', ['A-1']);
    await placeOrders(site, [{ id: 'A-1' }, { id: 'blocked', bug: 'type-error' }]);
    const repairCourier = await failShipments(site, [
      { id: 'paused', shipment: 'retries' },
      { id: 'stuck', shipment: 'retries' },
      { id: 'rerun', shipment: 'retries', onCancel: 'reruns' },
      { id: 'swallowed', shipment: 'retries', onCancel: 'is-swallowed' },
    ]);
    await untilAll(site, ['blocked'], 'blocked');
    await untilTried(site, 'ship', 'A-1');
    await shop.workflows.pause('checkout', 'paused');
    for (const id of ['A-1', 'blocked', 'paused', 'stuck', 'rerun', 'swallowed']) {
      await shop.workflows.cancel('checkout', id);
    }
    await untilAll(site, ['stuck'], 'stuck');

    await site.paste(terminate);
    await site.untilStatus('checkout', 'A-1', 'terminated');
    await site.paste(terminate, { mayFail: true });
    endHang();
    await letOrdersPass(site, shop);
    await site.expectEffects({ 'A-1': SHIPPED, blocked: PAID, paused: PAID, rerun: PAID, swallowed: PAID });
    section.requireWarning('A local step that is running can still have its effect', terminate);

    repairBank();
    repairCourier();
    await site.deploy(section.says('behind a patch') ? 'patched-throw' : 'plain-throw');
    if (section.says('| Cancel it with `--force`')) {
      await site.run('pulsework workflows cancel checkout swallowed --force --yes');
    }
    await site.run('pulsework workflows unpause checkout paused');
    await site.paste(retry, { names: { 'A-1': 'stuck' } });
    await expectAtEnd(site, 'checkout', {
      'A-1': SHIPPED,
      blocked: REFUNDED,
      paused: REFUNDED,
      stuck: REFUNDED,
      rerun: [...SHIPPED, 'recall', 'refund', 'release'],
    });
    await site.expectEffects({ swallowed: REFUNDED });
  },
};
