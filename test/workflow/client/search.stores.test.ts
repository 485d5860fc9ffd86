// Pages through searches on every store, and compares them with a plain filter.
import { Runtime } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { WorkflowClient, type WorkflowRecord } from 'pulsework/workflow';
import { expect, onTestFinished } from 'vitest';
import { z } from 'zod';
import {
  WorkflowOperations,
  type WorkflowSearch,
} from '../../../src/tools/operations/workflows/workflow-operations.js';
import { onEveryStore } from '../../support/workflow/every-store.js';
import { FIRST_MS, storedRecord } from '../../support/workflow/stored-workflows.js';

const NAMES = ['a', 'b', 'other-service', 'pulsework/limiter/a'];
const SEARCHES: Partial<WorkflowSearch>[] = [
  {},
  { name: 'b' },
  { status: 'failed' },
  { name: 'a', status: 'completed' },
  { attributes: { tenth: '3' } },
  { name: 'a', status: 'failed', attributes: { tenth: '2', all: 'yes' } },
];

onEveryStore('search pages contain each matching workflow once, and no internal or foreign records', async (fleet) => {
  const store = fleet.newStore();
  const runtime = await Runtime.start({ transport: embedded(), handlers: [] });
  onTestFinished(async () => {
    await runtime.close();
  });
  const contracts = ['a', 'b'].map((name) => ({ name, version: 1, input: z.null() }));
  await WorkflowClient.connect({ runtime, store, contracts });
  // In store order. Each 20 share a time, and only the older half is mixed with other records.
  const records = Array.from({ length: 200 }, (_, n) =>
    storedRecord(NAMES[Math.floor((n % 20) / (n < 100 ? 5 : 10))]!, 100 + n, {
      createdMs: FIRST_MS + Math.floor(n / 20),
      status: n % 3 === 0 ? 'failed' : 'completed',
      attributes: { tenth: `${n % 10}`, all: 'yes' },
    }),
  );
  await Promise.all(records.map((record) => store.restore({ record, journal: [] })));

  for (const search of SEARCHES) {
    const found: WorkflowRecord[] = [];
    for (let hasMore = true; hasMore;) {
      const page = await new WorkflowOperations(runtime).search({ ...search, after: found.at(-1), limit: 13 });
      found.push(...page.records);
      ({ hasMore } = page);
    }
    const expected = records
      .filter(({ name }) => (search.name === undefined ? ['a', 'b'] : [search.name]).includes(name))
      .filter(({ status }) => status === (search.status ?? status))
      .filter(({ attributes }) =>
        Object.entries(search.attributes ?? {}).every(([key, value]) => attributes[key] === value),
      );
    expect(found.map(({ id }) => id)).toEqual(expected.map(({ id }) => id).toReversed());
  }
});
