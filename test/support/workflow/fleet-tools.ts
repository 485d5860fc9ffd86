// Small tools for tests of workflow workers.
import { PulseworkError, hours } from 'pulsework';
import type { EmbeddedBroker } from 'pulsework/embedded';
import { defineWorkflow, type ExtendedFlow, type WorkflowOptions, type WorkflowStore } from 'pulsework/workflow';
import { z } from 'zod';
import { WORKFLOW_STORE_METHODS } from '../../../src/ports/workflow/workflow-store.js';
import { storeWith } from './store-with.js';

/** With these options, a test hangs if it depends on a scan or a lease renewal. */
export const NO_SCANS = { scanIntervalMs: hours(1), leaseMs: hours(3) };

export const define = (
  name: string,
  run: (flow: ExtendedFlow, input: unknown) => Promise<unknown>,
  patches?: WorkflowOptions['patches'],
) => defineWorkflow({ name, version: 1, input: z.any(), ...(patches && { patches }), run });

/** Like `promise.finally(cleanUp)`, whose type does not allow asynchronous cleanup. */
export async function withCleanup<T>(promise: Promise<T>, cleanUp: () => Promise<unknown>): Promise<T> {
  try {
    return await promise;
  } finally {
    await cleanUp();
  }
}

export function gate() {
  let open!: () => void;
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { opened, open };
}

/** Publishes an event as another service would. By default it is the signal "go". */
export async function publishEvent(
  broker: EmbeddedBroker,
  workflow: string,
  fields: { id: string; [field: string]: unknown },
) {
  const payload = Buffer.from(JSON.stringify({ v: 1, kind: 'signal', name: 'go', eventId: 'e', ...fields }));
  await broker.publish(`pulsework-workflow-${workflow}`, { payload, key: fields.id, properties: {} });
}

/** Wraps a store so that its calls fail while `isDown` is set. */
export function withOutage(inner: WorkflowStore) {
  const outage = { isDown: false, rejected: [] as string[] };
  const failing =
    (name: (typeof WORKFLOW_STORE_METHODS)[number]) =>
    (...args: unknown[]): unknown => {
      if (!outage.isDown) return Reflect.apply(inner[name], inner, args);
      outage.rejected.push(name);
      return Promise.reject(new PulseworkError('STORE_UNREACHABLE', 'the database is down'));
    };
  const store = storeWith(inner, Object.fromEntries(WORKFLOW_STORE_METHODS.map((name) => [name, failing(name)])));
  return Object.assign(outage, { store });
}
