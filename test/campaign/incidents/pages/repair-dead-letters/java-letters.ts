// The drill that redrives the dead letters of Pulsar's Java client.
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { startJavaPeer } from '../../../../support/servers/real-pulsar/client-peers.js';
import type { PeerConsumer } from '../../../../support/servers/real-pulsar/pulsar-peer.js';
import { untilNoBacklog } from '../../backlogs.js';
import { BILLING } from '../../billing-orders.js';
import type { Drill } from '../../drill.js';
import { each, numbered } from '../../numbered.js';
import type { Site } from '../../site.js';

/** Charges each order, and retries a failed one through the retry topic. */
async function chargeOrders(site: Site, consumer: PeerConsumer, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    for (const message of await consumer.receive(1, 500)) {
      const response = await fetch(`${site.ledger.url}?action=charge&id=${message.key}`, { method: 'POST' });
      if (response.ok) await consumer.acknowledge([message]);
      else await consumer.reconsumeLater([message], 100);
    }
  }
}

export const JAVA_LETTERS: Drill = {
  title: 'a Java consumer receives its letters once through its retry topic',
  sections: ['Letters from Java and Python consumers'],
  service: BILLING,
  async run(site) {
    const block = site.section('Letters from Java and Python consumers').block(0);
    const { serviceUrl, namespace } = site.servers;
    rmSync(join(site.folder, 'pulsework.config.mjs'));
    const java = await startJavaPeer();
    site.atEnd(() => java.close());
    const consumer = await java.subscribe(serviceUrl, `persistent://${namespace}/orders`, {
      subscription: 'billing',
      type: 'shared',
      enableRetry: true,
      deadLetter: { maxRedeliverCount: 1 },
    });
    const stopped = new AbortController();
    const charging = chargeOrders(site, consumer, stopped.signal);
    // The end of the drill awaits it, unless the drill has failed before.
    charging.catch(() => undefined);
    site.atEnd(() => stopped.abort());
    const healthy = site.keepBusy({ send: (id) => site.publishIds('orders', [id]), effects: ['charge'] });

    const orders = numbered('order', 3);
    const endFailures = site.ledger.disturb('charge', 'fails', orders);
    await site.publishIds('orders', orders);
    // The Java peer's dead letter policy has the initial subscription "kept".
    const untilLetters = (count: number) =>
      site.until(`${count} dead letters`, async () => (await site.backlog('orders-billing-DLQ', 'kept')) === count);
    const names = {
      'orders-billing-DLQ': `${namespace}/orders-billing-DLQ`,
      '--subscription billing': '--subscription kept',
    };
    await untilLetters(3);

    // The consumer still fails, so it dead-letters the orders again.
    const [list] = await site.paste(block, { names });
    assert.match(list!.output, /order-3/);
    await site.until('the next failures', () => orders.every((id) => site.ledger.attemptsOf('charge', id) > 2));
    await untilNoBacklog(site, 'orders-billing-RETRY', 'billing');
    await untilLetters(3);

    endFailures();
    await site.pasteTwice(block, { names });
    await untilLetters(0);
    await untilNoBacklog(site, 'orders-billing-RETRY', 'billing');
    await healthy.audit();
    stopped.abort();
    await charging;
    await site.expectEffects(each(orders, ['charge']));
  },
};
