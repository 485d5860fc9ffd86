// The lists of the dashboard leave inputs and results in the database, where they cannot fill a worker's heap.
import { defineWorkflow, type WorkflowStore } from 'pulsework/workflow';
import { expect, vi } from 'vitest';
import { z } from 'zod';
import { findForks } from '../../src/workflow/old-formats/fork-search.js';
import { WorkflowOperations } from '../../src/tools/operations/workflows/workflow-operations.js';
import { onEveryStore } from '../support/workflow/every-store.js';
import { define } from '../support/workflow/fleet-tools.js';

const LARGE = 'x'.repeat(100_000);

/** The most large values in one page that `store` lists during `action`. The memory store holds them all anyway. */
async function mostValuesListed(store: WorkflowStore, action: () => Promise<unknown>): Promise<number> {
  const list = vi.spyOn(store, 'list');
  await action();
  const counts = list.mock.settledResults.map(({ value }) => JSON.stringify([value]).split(LARGE).length - 1);
  expect(list).toHaveBeenCalled();
  return store.name === 'memory' ? 0 : Math.max(...counts);
}

onEveryStore('a search reads no values from a database, but list() does', async (fleet) => {
  const definitions = ['echo', 'other'].map((name) => define(name, async (_, input) => input));
  const { runtime, store, workflows } = await fleet.worker(definitions);
  await (await workflows.start('echo', { id: 'a', input: 'large', attributes: { customer: 'é"' } })).result();
  const [whole] = await workflows.list();
  const listed = store.name === 'memory' ? whole : { ...whole, input: undefined, result: undefined };

  expect(whole).toMatchObject({ input: 'large', result: 'large' });
  for (const name of ['echo', undefined]) {
    expect((await new WorkflowOperations(runtime, undefined).search({ name, limit: 5 })).records).toEqual([listed]);
  }
});

onEveryStore('a search omits the copy of an input to which the schema has added a default', async (fleet) => {
  const input = z.object({ text: z.string(), currency: z.string().default('EUR') });
  const order = defineWorkflow({ name: 'order', version: 1, input, run: async () => 1 });
  const { runtime, store, workflows } = await fleet.worker([order]);
  const attributes = { customer: 'é"\\u0000' };
  await (await workflows.start(order, { id: 'a', input: { text: `${LARGE}\0\ud800` }, attributes })).result();
  const search = () => new WorkflowOperations(runtime).search({ limit: 5 });

  expect(await mostValuesListed(store, search)).toBe(0);
  expect((await search()).records).toMatchObject([{ id: 'a', status: 'completed', attributes }]);
});

onEveryStore('resuming a type reads no inputs', async (fleet) => {
  const { store, workflows } = await fleet.worker([define('nap', (flow) => flow.sleep('long', 1e8))]);
  await fleet.waitsFor(await workflows.start('nap', { id: 'a', input: LARGE }), 'long');

  expect(await mostValuesListed(store, () => workflows.resumeType('nap'))).toBe(0);
});

onEveryStore('the size of a run includes its input, which PostgreSQL does not send for that', async (fleet) => {
  const { runtime, store, workflows } = await fleet.worker([define('nap', (flow) => flow.sleep('long', 1e8))]);
  await fleet.waitsFor(await workflows.start('nap', { id: 'small', input: '' }), 'long');
  await fleet.waitsFor(await workflows.start('nap', { id: 'large', input: LARGE.repeat(3) }), 'long');
  const operations = new WorkflowOperations(runtime);
  const read = vi.spyOn(store, 'read');

  const [small, large] = await Promise.all(['small', 'large'].map((id) => operations.measure({ name: 'nap', id })));

  expect(small).toBeLessThan(LARGE.length);
  expect(large).toBeGreaterThan(3 * LARGE.length);
  expect(JSON.stringify(read.mock.settledResults).includes(LARGE)).toBe(!store.name.startsWith('postgres'));
});

onEveryStore('the search for forks of a small run reads few large runs at a time', async (fleet) => {
  const { runtime, store, workflows } = await fleet.worker([define('order', async () => 1)]);
  const run = async (id: string, input: string) => (await workflows.start('order', { id, input })).result();
  await run('small', '');
  const originals = await workflows.list();
  for (let n = 0; n < 12; n++) await run(`large-${n}`, LARGE);
  const search = () => findForks(new WorkflowOperations(runtime), originals, 100);

  expect(await mostValuesListed(store, search)).toBeLessThan(12);
});

onEveryStore('the search for forks reads small runs a hundred at a time', async (fleet) => {
  const { runtime, store, workflows } = await fleet.worker([define('order', async () => 1)]);
  await (await workflows.start('order', { id: 'first', input: 'own' })).result();
  const originals = await workflows.list();
  await Promise.all(Array.from({ length: 110 }, (_, n) => workflows.start('order', { id: `later-${n}`, input: n })));
  const list = vi.spyOn(store, 'list');

  expect(await findForks(new WorkflowOperations(runtime), originals, 111)).toMatchObject({ isComplete: true });
  // The worker's upkeep lists this type too, but not from a creation time.
  expect(list.mock.calls.filter(([filter]) => filter.createdFromMs === originals[0]!.createdMs)).toHaveLength(2);
  expect(await findForks(new WorkflowOperations(runtime), originals, 110)).toMatchObject({ isComplete: false });
});

onEveryStore('the search finds the forks of small and of large runs', async (fleet) => {
  const { runtime, workflows } = await fleet.worker([define('order', (flow) => flow.step('pack', () => 1))]);
  const forksOf = async (id: string, input: string) => {
    const original = await workflows.start('order', { id, input });
    await original.result();
    await workflows.fork('order', id, { id: `fork of ${id}`, from: 'pack' });
    const { forks } = await findForks(new WorkflowOperations(runtime), [(await original.describe())!], 100);
    return [...forks.values()].map((fork) => fork.id);
  };

  expect(await forksOf('small', 'A-1')).toEqual(['fork of small']);
  expect(await forksOf('large', LARGE)).toEqual(['fork of large']);
});
