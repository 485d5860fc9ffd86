// A rolled back version returns while a worker deletes the record of its triggers.
import { hours, minutes, topic } from 'pulsework';
import { testFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, startOn, type WorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { storeWith } from '../../support/workflow/store-with.js';

const orders = topic<{ id: string; reference: string }>('orders');
const RECORD = 'pulsework/triggers/order';
const IDS = Array.from({ length: 8 }, (_, index) => `B-${index}`);

const orderBy = (version: number, field: 'id' | 'reference') =>
  defineWorkflow({
    name: 'order',
    version,
    input: z.unknown(),
    triggers: [startOn(orders, { id: ({ payload }) => payload[field] })],
    run: async () => version,
  });
const first = orderBy(1, 'id');
const second = orderBy(2, 'reference');

type Interruption = (inner: WorkflowStore, pause: () => Promise<void>) => Partial<WorkflowStore>;

it.each<[string, Interruption]>([
  [
    'before it leases the record',
    (inner, pause) => ({
      async acquire(key, lease) {
        if (key.name === RECORD && lease.owner === 'removal') await pause();
        return inner.acquire(key, lease);
      },
    }),
  ],
  [
    'after it has ended the record',
    (inner, pause) => ({
      async delete(key) {
        if (key.name === RECORD && (await inner.get(key))?.status === 'terminated') await pause();
        return inner.delete(key);
      },
    }),
  ],
])('every order starts if the deleting worker stalls %s', async (_, interrupt) => {
  let resume: (() => void) | undefined;
  const pause = async (): Promise<void> => {
    if (resume === undefined) await new Promise<void>((resolve) => (resume = resolve));
  };
  const inner = memoryWorkflowStore();
  const store = storeWith(inner, interrupt(inner, pause));
  const before = { workflows: { store, definitions: [first] } };
  const after = { workflows: { store, definitions: [first, second] } };
  const fleet = await testFleet(after, { workers: 1, workflowStore: store });
  onTestFinished(() => fleet.close());
  await fleet.deploy(before);
  for (let minute = 0; minute < 240 && !resume; minute++) await fleet.advanceBy(minutes(1));
  expect(resume).toBeDefined();

  await fleet.scale(2, after);
  await fleet.advanceBy(1_000);
  resume?.();
  await fleet.advanceBy(1_000);
  expect((await inner.get({ name: RECORD, id: '2' }))?.status).toBe('running');
  for (const reference of IDS) await fleet.publish('orders', { reference }, { key: reference });
  await fleet.advanceBy(hours(1));

  const started = await fleet.workflows.list({ name: 'order' });
  expect(started.map(({ id }) => id).toSorted()).toEqual(IDS);
});
