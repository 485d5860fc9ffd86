// The workflow part of the dashboard campaign: a large SQLite store, and a visit to each kind of search.
import { join } from 'node:path';
import Database from 'libsql';
import type { Page } from 'playwright-core';
import { z } from 'zod';
import type { PulseworkConfig } from '../../../src/operations.js';
import { sqliteWorkflowStore } from '../../../src/sqlite.js';
import { defineWorkflow } from '../../../src/workflow.js';
import { longHistory, storedRecord } from '../../support/workflow/stored-workflows.js';

const BATCH = 2_000;
const STEPS = 5_000;

export function workflowsIn(folder: string): NonNullable<PulseworkConfig['workflows']> {
  return {
    store: sqliteWorkflowStore({ path: join(folder, 'workflows.db') }),
    definitions: ['order', 'import'].map((name) =>
      defineWorkflow({ name, version: 1, input: z.unknown(), run: async () => undefined }),
    ),
  };
}

export async function fillWorkflows(folder: string, count: number): Promise<void> {
  const database = new Database(join(folder, 'workflows.db'));
  const store = sqliteWorkflowStore({ database });
  const add = (n: number) => {
    const attributes = { customer: `c-${n}`, region: `r-${n % 3}` };
    const failure = n % 20 === 0 && ({ status: 'failed', error: { name: 'Error', message: 'no courier' } } as const);
    return store.restore(longHistory(storedRecord('order', n, { input: attributes, attributes, ...failure }), 1));
  };
  await store.open();
  await store.restore(longHistory(storedRecord('import', -1), STEPS));
  for (let first = 0; first < count; first += BATCH) {
    await Promise.all(Array.from({ length: Math.min(BATCH, count - first) }, (_, n) => add(first + n)));
  }
  await store.close();
  // `restore` makes each workflow due, which an ended one never is.
  database.exec('UPDATE pulsework_workflow SET wake_ms = NULL, ended_ms = created_ms');
  database.close();
}

export async function browseWorkflows(page: Page): Promise<{ readonly firstPageMs: number }> {
  const search = async (query: string): Promise<void> => {
    const answer = page.waitForResponse((response) => response.url().endsWith(`api/workflows${query}`));
    await Promise.all([answer, page.evaluate(`location.hash = '/workflows${query}'`)]);
    await page.getByRole('table', { name: 'Workflows' }).waitFor();
  };
  const startedMs = performance.now();
  await search('');
  const firstPageMs = performance.now() - startedMs;
  const next = page.getByRole('button', { name: 'Next page' });
  if (await next.isEnabled()) await Promise.all([page.waitForResponse(/afterMs=/), next.click()]);
  for (const query of ['status=failed', 'attribute.region=r-0', 'attribute.customer=c-0', 'id=w-0', 'name=import']) {
    await search(`?${query}`);
  }
  await page.getByRole('link', { name: 'w--1' }).click();
  await page.getByRole('listbox').press('End');
  await page.getByText(`result ${STEPS - 1}`).waitFor();
  return { firstPageMs };
}
