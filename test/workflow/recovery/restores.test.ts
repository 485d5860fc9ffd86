// The event topic is read again after a restore of the workflow store, as in docs/guides/incidents/database-incidents.md.
import { cpSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { defineHandler, minutes, success, topic, type Delivery, type Outcome } from 'pulsework';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import {
  defineWorkflow,
  memoryWorkflowStore,
  remoteStep,
  startOn,
  stepFailure,
  stepResult,
  workflowEvents,
  type ExtendedFlow,
  type WorkflowTrigger,
  type WorkflowsOptions,
} from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const EVENTS = 'pulsework-workflow-order';
const shipments = topic<string>('shipments');

const orderThat = (run: (flow: ExtendedFlow) => Promise<unknown>, triggers: readonly WorkflowTrigger<null>[] = []) =>
  defineWorkflow({ name: 'order', version: 1, input: z.null(), triggers, run });

const courierThat = (handle: (delivery: Delivery<string>) => Outcome) =>
  defineHandler({
    name: 'courier',
    source: shipments,
    subscription: 'courier',
    publishes: [workflowEvents('order')],
    handle,
  });

/** Starts a worker on SQLite, and another service with a store of its own. */
async function openShop(
  order: ReturnType<typeof orderThat>,
  other: { courier?: ReturnType<typeof courierThat>; definitions?: WorkflowsOptions['definitions'] } = {},
) {
  const dir = mkdtempSync(join(tmpdir(), 'pulsework-restore-'));
  let folder = 'live';
  mkdirSync(join(dir, folder));
  const fleet: VirtualFleet = new VirtualFleet(() =>
    sqliteWorkflowStore({ path: join(dir, folder, 'workflows.db'), clock: fleet.clock }),
  );
  onTestFinished(async () => {
    await fleet.stopWorkers();
    rmSync(dir, { recursive: true, force: true });
  });
  async function drive<T>(work: Promise<T>): Promise<T> {
    let isSettled = false;
    const result = work.finally(() => (isSettled = true));
    await fleet.clock.advanceUntil(() => isSettled);
    return result;
  }
  const rewind = (subscription: string): void => {
    const cursor = fleet.broker.subscribe(
      { topic: EVENTS, subscription, type: 'key-shared', initialPosition: 'earliest', consumerName: 'operator' },
      { deliver: () => undefined, activeChanged: () => undefined, disconnected: () => undefined },
    );
    cursor.seek('earliest');
    cursor.close();
  };
  rewind('retention');
  const service = await fleet.runtime(other.courier ? [other.courier] : []);
  if (other.definitions) {
    await drive(fleet.worker(other.definitions, { runtime: service, store: memoryWorkflowStore() }));
  }
  let runtime = await fleet.runtime();
  let workflows = await drive(fleet.worker([order], { runtime }));
  async function whileStopped(action: () => void): Promise<void> {
    await drive(runtime.drain());
    action();
    runtime = await fleet.runtime();
    workflows = await drive(fleet.worker([order], { runtime }));
  }
  return {
    fleet,
    async start(id: string, fields: object = {}): Promise<void> {
      const event = { v: 1, id, kind: 'start', input: null, ...fields };
      await drive(service.publisher(topic(EVENTS)).publish(event, { key: id }));
      await fleet.advanceBy(1_000);
    },
    async stateAfterAWhile(id: string) {
      await fleet.advanceBy(minutes(2));
      return workflows.describe('order', id);
    },
    backUp: () => whileStopped(() => cpSync(join(dir, 'live'), join(dir, 'backup'), { recursive: true })),
    restore: () =>
      whileStopped(() => {
        folder = 'backup';
        rewind('pulsework-workflows');
      }),
  };
}

describe('a result from before the restore does not suppress the real one', () => {
  const pack = defineWorkflow({ name: 'pack', version: 1, input: z.null(), run: async () => 'packed' });
  const ship = (flow: ExtendedFlow) => flow.step('ship', { topic: shipments, input: 'A' });

  it.each([
    {
      name: "a remote step's success",
      ask: ship,
      other: { courier: courierThat((delivery) => stepResult(delivery, 'shipped')) },
      end: { status: 'completed', result: 'shipped' },
    },
    {
      name: "a remote step's failure",
      ask: ship,
      other: { courier: courierThat((delivery) => stepFailure(delivery, 'no such address', { retry: false })) },
      end: { status: 'failed' },
    },
    {
      name: 'the result of a child in another service',
      ask: (flow: ExtendedFlow) => flow.child('pack', null),
      other: { definitions: [pack] },
      end: { status: 'completed', result: 'packed' },
    },
  ])('$name', async ({ ask, other, end }) => {
    const order = orderThat(async (flow) => {
      await flow.sleep('cooling off', minutes(1));
      await flow.sleep('queue', minutes(0.5));
      return ask(flow);
    });
    const shop = await openShop(order, other);
    await shop.start('A');
    await shop.backUp();
    expect(await shop.stateAfterAWhile('A')).toMatchObject(end);

    await shop.restore();

    expect(await shop.stateAfterAWhile('A')).toMatchObject(end);
  });
});

it('a remote step counts a failure and a success once if its service publishes each reply twice', async () => {
  const attempts: number[] = [];
  const courier = courierThat((delivery) => {
    const { attempt } = remoteStep(delivery)!;
    attempts.push(attempt);
    const reply = attempt === 1 ? stepFailure(delivery, 'busy', { retry: 10_000 }) : stepResult(delivery, attempt);
    const messages = reply.kind === 'success' ? reply.messages : [];
    const { payload } = messages[0]!;
    const publishAgain = async () =>
      (await shop.fleet.runtime()).publisher(topic(EVENTS)).publish(payload, { key: 'A' });
    for (const delayMs of [1_000, 15_000]) void shop.fleet.pause(delayMs).then(publishAgain);
    return success(...messages);
  });
  const order = orderThat(async (flow) => {
    const options = { redelivery: { maxDeliveries: 2 } };
    const attempt = await flow.step('ship', { topic: shipments, input: 'A' }, options);
    await flow.sleep('return period', minutes(1));
    return attempt;
  });
  const shop = await openShop(order, { courier });
  await shop.start('A');

  expect(await shop.stateAfterAWhile('A')).toMatchObject({ status: 'completed', result: 2 });
  expect(attempts).toEqual([1, 2]);
  expect(shop.fleet.logs.filter((line) => !line.includes('in memory'))).toEqual(['workflow step failed']);
});

describe("another service's start", () => {
  const charging = (keys: string[]) => (flow: ExtendedFlow) =>
    flow.step('charge', ({ idempotencyKey }) => void keys.push(idempotencyKey));
  const triggers = [startOn(topic('orders'), { id: () => 'unused', input: () => null })];

  it.each([
    { name: 'keeps its keys with a cause, if the backup has an earlier one', earlier: 'first', cause: 'c', charges: 1 },
    { name: 'keeps its keys with a cause, if the workflow has a start trigger', triggers, cause: 'c', charges: 1 },
    { name: 'keeps its keys with a cause, if the backup has neither', cause: 'c', charges: 1 },
    { name: 'keeps its keys without a cause', charges: 1 },
    { name: 'keeps its keys with a cause of null, and causes a warning', cause: null, charges: 1, warns: true },
    { name: 'keeps its keys with an empty cause, and causes a warning', cause: '', charges: 1, warns: true },
  ])('$name', async ({ earlier, triggers: own = [], cause, charges, warns = false }) => {
    const keys: string[] = [];
    const shop = await openShop(orderThat(charging(keys), own));
    await shop.start('earlier', { pulseworkCause: earlier });
    await shop.backUp();
    keys.length = 0;
    await shop.start('A', { pulseworkCause: cause });
    expect(shop.fleet.logs.some((line) => line.includes('empty "pulseworkCause"'))).toBe(warns);

    await shop.restore();

    expect(await shop.stateAfterAWhile('A')).toMatchObject({ status: 'completed' });
    expect(keys).toHaveLength(2);
    expect(new Set(keys).size).toBe(charges);
  });
});
