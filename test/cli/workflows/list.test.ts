// `pulsework workflows list` with a name that has no definition.
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { runCli } from '../../support/fixtures/run-cli.js';

const order = defineWorkflow({ name: 'order', version: 1, input: z.null(), run: async () => undefined });

it.each([
  ['ordr', 1, 'no definition of workflow "ordr"; registered workflows: order'],
  ['order', 0, 'No workflows found'],
  ['removed', 0, 'left-over'],
  ['removed --status failed', 0, 'No workflows found'],
])('`workflows list` with the arguments %s exits with code %i', async (line, code, text) => {
  const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  await store.open();
  await store.start({ name: 'removed', id: 'left-over' }, { version: 1, seed: 's', attributes: {} }, 0);
  const config = { workflows: { store, definitions: [order] } };
  const result = await runCli(['workflows', 'list', ...line.split(' ')], { config });
  expect(result.stdout + result.stderr).toContain(text);
  expect(result.code).toBe(code);
});
