// A saga without safety options on three real workers, Pulsar and PostgreSQL. The provider's books show each effect.
import { randomUUID } from 'node:crypto';
import type { PulseworkError } from 'pulsework';
import { expect } from 'vitest';
import { postgresUrlForTest } from '../../support/servers/postgres/postgres-for-test.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';
import { gate } from '../../support/workflow/fleet-tools.js';
import { connectOperator, idsOf, order, serveProvider, startWorker, type Place } from './saga-processes.js';

/** Their charges succeed, but get no answer until the provider recovers. */
const SLOW_ORDERS = idsOf('slow', 6);
/** Their charges have no effect until the provider recovers. */
const REJECTED_ORDERS = idsOf('rejected', 20);

/** Deduplicates by key, so an action appears twice only if it arrived with two keys. */
async function startProvider() {
  const effects = new Map<string, { readonly action: string; readonly orderId: string }>();
  const waitingPids: number[] = [];
  const recovery = gate();
  let hasRecovered = false;

  const url = await serveProvider(async ({ action, orderId, key, pid }) => {
    const isTroubled = action === 'charge' && !hasRecovered;
    if (isTroubled && REJECTED_ORDERS.includes(orderId)) return 503;
    effects.set(key, { action, orderId });
    if (isTroubled) {
      waitingPids.push(pid);
      await recovery.opened;
    }
    return 200;
  });
  return {
    url,
    waitingPids,
    actionsOf: (id: string) =>
      [...effects.values()].filter(({ orderId }) => orderId === id).map(({ action }) => action),
    recover() {
      hasRecovered = true;
      recovery.open();
    },
  };
}

async function isAccepted(command: Promise<unknown>): Promise<boolean> {
  try {
    await command;
    return true;
  } catch (error) {
    expect((error as PulseworkError).code).toBe('ILLEGAL_STATE');
    return false;
  }
}

test('through kill -9 and a race of mark-failed against resume, each order ships or is undone once', async ({
  pulsar,
  skip,
}) => {
  const name = `sagas_${randomUUID().slice(0, 8)}`;
  const provider = await startProvider();
  const place: Place = {
    PULSAR_URL: pulsar.serviceUrl,
    POSTGRES_URL: await postgresUrlForTest(skip),
    SCHEMA: name,
    PULSEWORK_NAMESPACE: `public/${name}`,
    PROVIDER_URL: provider.url,
  };
  await pulsar.admin.createNamespace(place.PULSEWORK_NAMESPACE);
  const start = () => startWorker('saga-worker.ts', place);
  const workers = await Promise.all([start(), start(), start()]);
  const ann = await connectOperator(place);
  const bob = await connectOperator(place);
  const idsWithStatus = async (status: 'stuck' | 'running') => (await ann.list({ status })).map(({ id }) => id);
  const outcomeOf = async (id: string) => ({
    id,
    status: (await ann.describe(order, id))?.status,
    actions: provider.actionsOf(id),
  });
  async function killAndReplace(index: number): Promise<void> {
    workers[index]!.kill('SIGKILL');
    workers[index] = await start();
  }

  // The slow orders are cancelled in mid-charge, and a worker that waits for such a charge is killed.
  await Promise.all([...SLOW_ORDERS, ...REJECTED_ORDERS].map((id) => ann.start(order, { id, input: null })));
  await expect.poll(() => SLOW_ORDERS.every((id) => provider.actionsOf(id).includes('charge'))).toBe(true);
  await Promise.all(SLOW_ORDERS.map((id) => ann.cancel(order, id)));
  await killAndReplace(workers.findIndex(({ pid }) => pid === provider.waitingPids[0]));

  // The other orders use up their attempts, and nothing is undone.
  await expect.poll(async () => (await idsWithStatus('stuck')).toSorted()).toEqual(REJECTED_ORDERS.toSorted());
  for (const id of REJECTED_ORDERS) expect(provider.actionsOf(id)).toEqual(['reserve']);

  // Ann sees that no card was charged, and Bob sees that the provider is back. Both are right, and both act.
  provider.recover();
  const markFailed = (id: string) => isAccepted(ann.markFailed(order, id, 'charge'));
  const resume = (id: string) => isAccepted(bob.resume(order, id));
  const [markedFirst, resumedFirst, ...raced] = REJECTED_ORDERS as [string, string, ...string[]];
  expect(await markFailed(markedFirst)).toBe(true);
  expect(await resume(markedFirst)).toBe(false);
  expect(await resume(resumedFirst)).toBe(true);
  await expect.poll(() => provider.actionsOf(resumedFirst)).toContain('charge');
  expect(await markFailed(resumedFirst)).toBe(false);
  const marked = new Set([markedFirst]);
  const races = raced.map(async (id, index) => {
    const resuming = resume(id);
    if (index % 2 === 0) await resuming;
    const [isMarked, isResumed] = await Promise.all([markFailed(id), resuming]);
    expect(isMarked).toBe(!isResumed);
    if (isMarked) marked.add(id);
  });
  await Promise.all([...races, Promise.any(races).then(() => killAndReplace(0))]);

  await expect.poll(async () => [...(await idsWithStatus('stuck')), ...(await idsWithStatus('running'))]).toEqual([]);
  for (const id of SLOW_ORDERS) {
    expect(await outcomeOf(id)).toEqual({
      id,
      status: 'cancelled',
      actions: ['reserve', 'charge', 'refund', 'release'],
    });
  }
  for (const id of REJECTED_ORDERS) {
    const undone = { id, status: 'failed', actions: ['reserve', 'release'] };
    const shipped = { id, status: 'completed', actions: ['reserve', 'charge', 'ship'] };
    expect(await outcomeOf(id)).toEqual(marked.has(id) ? undone : shipped);
  }
});
