// A worker with a dashboard, and workflows that fail until a test repairs them.
import type { Page } from 'playwright-core';
import { Runtime, consoleLogger, fixedBackoff, poison, type RuntimeOptions } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { embedded } from 'pulsework/embedded';
import { Workflows, defineWorkflow, memoryWorkflowStore, type WorkflowsOptions } from 'pulsework/workflow';
import { expect, type TestContext } from 'vitest';
import { z } from 'zod';

type ShopOptions = Partial<Pick<RuntimeOptions, 'transport' | 'namespace'> & WorkflowsOptions & { readOnly: boolean }>;
export type Shop = Awaited<ReturnType<typeof openShop>>;

const base = { version: 1, input: z.string() };
const parcel = defineWorkflow({ ...base, name: 'parcel', run: async (_, text) => text });
const approval = defineWorkflow({ ...base, name: 'approval', run: (flow, signal) => flow.signal(signal) });

/** An order puts its input into every name, id, value and error that it can. */
export async function openShop({ onTestFinished }: Pick<TestContext, 'onTestFinished'>, options: ShopOptions = {}) {
  const {
    transport = embedded(),
    store = memoryWorkflowStore(),
    namespace,
    readOnly,
    definitions = [],
    redact,
    schedules,
  } = options;
  const faults = { shipping: true, refunds: false };
  const order = defineWorkflow({
    ...base,
    name: 'order',
    async run(flow, text) {
      await flow.child(parcel, text, { id: `parcel of ${flow.id}` });
      await flow.step(
        `charge ${text}`,
        ({ attempt }) => (attempt > 1 ? { paid: text } : Promise.reject(new Error(`busy ${text}`))),
        {
          redelivery: { backoff: fixedBackoff(20) },
          compensate: () => (faults.refunds ? poison(`no refund ${text}`) : undefined),
        },
      );
      return flow.step('ship', () => (faults.shipping ? poison(`no courier ${text}`) : `shipped ${text}`));
    },
  });
  const board = dashboard({ port: 0, readOnly });
  const logs: string[] = [];
  const logger = consoleLogger({ level: 'info', write: (line) => void logs.push(line) });
  const runtime = await Runtime.start({ transport, namespace, handlers: [], plugins: [board], logger });
  onTestFinished(async () => {
    await runtime.close();
  });
  const workflows = await Workflows.start({
    runtime,
    store,
    redact,
    schedules,
    definitions: [order, parcel, approval, ...definitions],
  });
  const reaches = (name: string, id: string, status: string) =>
    expect.poll(async () => (await workflows.describe(name, id))?.status).toBe(status);
  return { board, runtime, workflows, store, faults, logs, reaches };
}

export async function confirmAction(page: Page, name: string): Promise<void> {
  await page.getByRole('button', { name, exact: true }).click();
  await page.locator('dialog [type=submit]').click();
  await page.locator('dialog').waitFor({ state: 'detached' });
}

export function showsStatus(page: Page, status: string): Promise<void> {
  return page.locator('.page-header .badge', { hasText: status }).waitFor();
}

/** Starts on the list of workflows, and returns the workflow's result. */
export async function retryFailedOrder({ workflows, faults }: Shop, page: Page): Promise<unknown> {
  const handle = await workflows.start('order', { id: 'eu/A 1?#%', input: 'tea' });
  await expect(handle.result()).rejects.toThrow('no courier');
  await page.getByLabel('Status').selectOption('failed');
  await page.getByRole('link', { name: handle.id, exact: true }).click();
  await page.getByRole('option', { name: /ship failed/ }).waitFor();
  faults.shipping = false;
  await confirmAction(page, 'Retry');
  await showsStatus(page, 'completed');
  await page.getByRole('option', { name: /parcel kept/ }).waitFor();
  expect(await page.getByRole('group', { name: 'Result' }).textContent()).toContain('shipped tea');
  return handle.result();
}
