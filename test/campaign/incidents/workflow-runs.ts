// Starts and watches the workflows of a drill, without the cost of a command.
import assert from 'node:assert/strict';
import pg from 'pg';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { WorkflowClient, workflowContract } from 'pulsework/workflow';
import { z } from 'zod';
import type { Site } from './site.js';

const END_STATUSES = new Set(['completed', 'failed', 'cancelled', 'terminated']);

/** The client of the shop's API. Call this after a worker has created the tables. */
export async function connectClient(site: Site, names: readonly string[]): Promise<WorkflowClient> {
  const { databaseUrl } = site.servers;
  const pool = new pg.Pool({ connectionString: databaseUrl, max: 3 }).on('error', () => undefined);
  site.atEnd(() => pool.end());
  const runtime = await site.startRuntime();
  const contracts = names.map((name) => workflowContract({ name, version: 1, input: z.unknown() }));
  return WorkflowClient.connect({ runtime, store: postgresWorkflowStore({ pool }), contracts });
}

export async function untilEnded(site: Site, workflow: string, id: string): Promise<void> {
  await site.until(`the end of ${id}`, async () => END_STATUSES.has((await site.statusOf(workflow, id)) ?? ''));
}

/** Compares the ledger once the runs have ended, when they can have no further effect. */
export async function expectAtEnd(
  site: Site,
  workflow: string,
  expected: Readonly<Record<string, readonly string[]>>,
): Promise<void> {
  const ids = Object.keys(expected);
  for (const id of ids) await untilEnded(site, workflow, id);
  assert.deepEqual(Object.fromEntries(ids.map((id) => [id, site.ledger.effectsOf(id)])), expected);
}

export function untilTried(site: Site, action: string, id: string, attempts = 1): Promise<void> {
  return site.until(`attempt ${attempts} to ${action} ${id}`, () => site.ledger.attemptsOf(action, id) >= attempts);
}

/** How many different idempotency keys the calls of an action have had. */
export function countKeys(site: Site, action: string, id: string): number {
  const calls = site.ledger.attempts.filter((call) => call.action === action && call.id === id);
  return new Set(calls.map(({ detail }) => detail)).size;
}
