// A worker's state is in the fields of its dependencies, so a copy of that object continues from the same state.
import { expect, it, vi } from 'vitest';
import { FakeClock } from '../../../../src/testing.js';
import { createWorkflow } from '../../../../src/workflow/intake/create-workflow.js';
import { ensureSeedSecret } from '../../../../src/workflow/intake/seed-secret.js';
import { LimiterPages } from '../../../../src/workflow/limits/limiter-pages.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';
import { intakeParts } from '../../../support/workflow/worker-parts.js';

it('starts are ranked by name within a millisecond, also through copies', async () => {
  const { records } = await memoryRecords();
  const clock = new FakeClock(0);
  const deps = intakeParts(records, clock);
  const rankOf = async (name: string, id: string): Promise<number> => {
    await createWorkflow({ key: { name, id }, workflow: { version: 1, seed: id, attributes: {} } }, { ...deps });
    return (await records.runs.get({ name, id }))?.startRank ?? 0;
  };

  expect([await rankOf('job', 'a'), await rankOf('job', 'b'), await rankOf('mail', 'a')]).toEqual([0, 1, 0]);
  await clock.advanceBy(1);
  expect([await rankOf('job', 'c'), await rankOf('job', 'd')]).toEqual([0, 1]);
});

it('a copy knows the seed secret without asking the store', async () => {
  const { store, records } = await memoryRecords();
  const deps = intakeParts(records);
  const secret = await ensureSeedSecret('job', deps);
  const start = vi.spyOn(store, 'start');

  expect(await ensureSeedSecret('job', { ...deps })).toBe(secret);
  expect(start).not.toHaveBeenCalled();
});

it('a copy shares the cached pages of limiters', async () => {
  const deps = intakeParts((await memoryRecords()).records);
  const pages = new LimiterPages('job', deps);
  const id = await pages.create([{ id: 'a', ticket: 'first' }]);
  const page = await pages.read(id);

  expect(await new LimiterPages('job', { ...deps }).read(id)).toBe(page);
});
