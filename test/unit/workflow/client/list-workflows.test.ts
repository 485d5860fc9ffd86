// A page of `list` is full although internal records lie between its workflows, and costs few calls.
import { expect, it, vi } from 'vitest';
import { listWorkflows } from '../../../../src/workflow/client/list-workflows.js';
import { recordKeyOf } from '../../../../src/workflow/storage/internal/record-kinds.js';
import { memoryRecords } from '../../../support/workflow/memory-records.js';

/** Each "w" is a workflow, and each "-" an internal record. */
async function storeOf(layout: string) {
  const { store, records, start, time } = await memoryRecords();
  for (const [n, mark] of layout.split('').entries()) {
    time.nowMs += 1;
    await start(mark === 'w' ? { name: 'job', id: `${n}` } : recordKeyOf('limiter', 'job', `${n}`));
  }
  return { list: vi.spyOn(store, 'list'), host: { records } };
}

it.each([
  ['needs one call if the store has only workflows', 'wwww', ['0', '1'], 1],
  ['needs a second call if internal records alternate with workflows', 'w-w-w', ['0', '2'], 2],
  ['stays at two workflows if the second call finds more', 'w-www', ['0', '2'], 2],
  ['finds the only workflow behind four internal records', '----w', ['4'], 3],
])('a page of two %s', async (_, layout, ids, calls) => {
  const { host, list } = await storeOf(layout);

  expect((await listWorkflows(host, { limit: 2 })).map(({ id }) => id)).toEqual(ids);
  expect(list).toHaveBeenCalledTimes(calls);
});

it('a cursor without a time is rejected', async () => {
  const { host } = await storeOf('w');

  await expect(listWorkflows(host, { after: { name: 'job', id: '0' } as never })).rejects.toThrow('"after" must be');
});
