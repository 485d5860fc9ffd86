// `pulsework workflows purge`.
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { runCli } from '../../support/fixtures/run-cli.js';

const order = defineWorkflow({ name: 'order', version: 1, input: z.null(), run: async () => undefined });

it.each([
  ['removed --yes', 'Workflows deleted: 1', ['order']],
  ['order a --yes', 'Workflows deleted: 1', ['removed']],
  ['order --yes', 'still registered', ['order', 'removed']],
  ['removed', '--yes', ['order', 'removed']],
])('workflows purge %s prints "%s"', async (line, text, left) => {
  const store = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  await store.open();
  for (const name of ['order', 'removed']) {
    await store.start({ name, id: 'a' }, { version: 1, seed: 's', attributes: {} }, 0);
  }
  const config = { workflows: { store, definitions: [order] } };
  const result = await runCli(['workflows', 'purge', ...line.split(' ')], { config });
  expect(result.stdout + result.stderr).toContain(text);
  const names = (await store.list({ limit: 9 })).map(({ name }) => name);
  expect(names.filter((name) => name !== 'pulsework/deleted/order')).toEqual(left);
});
