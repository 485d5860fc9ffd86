// A saga gains its point of no return in an upgrade from the last release, and the fleet is then rolled back and forward.
// Each worker ends by kill -9. The provider's books show each effect.
import { randomUUID } from 'node:crypto';
import { expect } from 'vitest';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { postgresUrlForTest } from '../../support/servers/postgres/postgres-for-test.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';
import { gate } from '../../support/workflow/fleet-tools.js';
import { withReleasedBundle } from '../../support/workflow/released-package.js';
import { connectOperator, idsOf, order, serveProvider, startWorker, type Place } from './saga-processes.js';

/** They ship on the last release, and are cancelled on this one. */
const SHIPPED_BEFORE = idsOf('shipped-before', 3);
/** They are cancelled while the courier, which has their parcels, does not answer. */
const UNANSWERED = idsOf('unanswered', 3);
/** They are cancelled while the courier rejects them. */
const REJECTED = idsOf('rejected', 3);
/** They have not shipped, and are cancelled after the rollback. */
const UNPACKED = idsOf('unpacked', 3);
const ORDERS = [...SHIPPED_BEFORE, ...UNANSWERED, ...REJECTED, ...UNPACKED];

/** Deduplicates by key, so an action appears twice only if it arrived with two keys. */
async function startProvider() {
  const effects = new Map<string, { readonly action: string; readonly orderId: string }>();
  const pidByShipment = new Map<string, number>();
  const recovery = gate();
  const url = await serveProvider(async ({ action, orderId, key, pid }) => {
    if (action === 'find') return effects.has(key) ? 200 : 404;
    if (action === 'ship') pidByShipment.set(orderId, pid);
    if (action === 'ship' && REJECTED.includes(orderId)) return 503;
    effects.set(key, { action, orderId });
    if (action === 'ship' && UNANSWERED.includes(orderId)) await recovery.opened;
    return 200;
  });
  const actionsOf = (id: string) => [...effects.values()].flatMap((each) => (each.orderId === id ? each.action : []));
  return { url, pidByShipment, actionsOf, recover: () => recovery.open() };
}

test('through kill -9, an upgrade and a rollback, each order ships once or is refunded', async ({ pulsar, skip }) => {
  skipWithoutCommit({ skip }, LAST_RELEASE);
  const name = `upgrade_${randomUUID().slice(0, 8)}`;
  const provider = await startProvider();
  const place: Place = {
    PULSAR_URL: pulsar.serviceUrl,
    POSTGRES_URL: await postgresUrlForTest(skip),
    SCHEMA: name,
    PULSEWORK_NAMESPACE: `public/${name}`,
    PROVIDER_URL: provider.url,
  };
  await pulsar.admin.createNamespace(place.PULSEWORK_NAMESPACE);

  await withReleasedBundle(LAST_RELEASE, async (RELEASE_URL) => {
    const start = (release: 'last' | 'current') =>
      startWorker('shipping-worker.ts', release === 'last' ? { ...place, RELEASE_URL } : place);
    const workers = await Promise.all([start('last'), start('last'), start('last')]);
    async function replace(release: 'last' | 'current', indexes = [0, 1, 2]): Promise<void> {
      for (const index of indexes) {
        workers[index]!.kill('SIGKILL');
        workers[index] = await start(release);
      }
    }
    const client = await connectOperator(place);
    const signal = (ids: readonly string[], signalName: string) =>
      Promise.all(ids.map((id) => client.signal('order', id, signalName, null)));
    const cancel = (ids: readonly string[]) => Promise.all(ids.map((id) => client.cancel(order, id)));
    const stateOf = async (id: string) => {
      const { status, waits = [] } = (await client.describe(order, id)) ?? {};
      return [status === 'running' ? waits.at(-1)?.name : status, ...provider.actionsOf(id)];
    };
    const untilAll = (ids: readonly string[], ...state: readonly string[]) =>
      expect.poll(() => Promise.all(ids.map(stateOf))).toEqual(ids.map(() => state));

    await Promise.all(ORDERS.map((id) => client.start(order, { id, input: null })));
    await signal(SHIPPED_BEFORE, 'packed');
    await untilAll(SHIPPED_BEFORE, 'delivered', 'charge', 'ship');
    await replace('current');

    // The history does not show a point of no return, so the rollback asks, and the operator keeps the orders.
    await cancel(SHIPPED_BEFORE);
    await untilAll(SHIPPED_BEFORE, 'stuck', 'charge', 'ship');
    for (const id of SHIPPED_BEFORE) await client.retry(order, id, { force: true });

    // A worker that waits for the courier is killed after the cancellations.
    await signal([...UNANSWERED, ...REJECTED], 'packed');
    await expect.poll(() => [...UNANSWERED, ...REJECTED].every((id) => provider.pidByShipment.has(id))).toBe(true);
    await cancel([...UNANSWERED, ...REJECTED]);
    await replace('current', [workers.findIndex(({ pid }) => pid === provider.pidByShipment.get(UNANSWERED[0]!))]);
    provider.recover();
    await untilAll(REJECTED, 'cancelled', 'charge', 'refund');
    await untilAll(UNANSWERED, 'delivered', 'charge', 'ship');
    await expect(client.cancel(order, UNANSWERED[0]!)).rejects.toMatchObject({ code: 'WORKFLOW_IRREVERSIBLE' });

    // The last release refunds the orders that have not shipped, and leaves the others alone.
    await replace('last');
    await cancel(UNPACKED);
    await signal([...UNANSWERED, ...SHIPPED_BEFORE], 'delivered');
    await untilAll(UNPACKED, 'cancelled', 'charge', 'refund');
    await untilAll(UNANSWERED, 'a worker that knows journal format 9', 'charge', 'ship');

    await replace('current', [0]);
    await untilAll([...UNANSWERED, ...SHIPPED_BEFORE], 'completed', 'charge', 'ship');
  });
});
