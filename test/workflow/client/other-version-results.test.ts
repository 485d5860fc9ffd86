// `result()` of a run whose version the caller does not have.
import { seconds } from 'pulsework';
import { WorkflowClient, defineWorkflow, memoryWorkflowStore, workflowContract } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const declared = { name: 'invoice', input: z.null() };
const DUE = '2030-01-02T00:00:00.000Z';
const invoice = defineWorkflow({ ...declared, version: 2, run: async () => ({ due: DUE }) });

async function readResult(contracts: readonly ReturnType<typeof contractOf>[]) {
  const store = memoryWorkflowStore();
  const fleet = new VirtualFleet(() => store);
  onTestFinished(() => fleet.stopWorkers());
  await (await fleet.worker([invoice])).start(invoice, { id: 'a', input: null });
  await fleet.advanceBy(seconds(1));
  const client = await WorkflowClient.connect({ runtime: await fleet.runtime(), store, contracts });
  return { result: await client.handle('invoice', 'a').result(), logs: fleet.logs };
}

function contractOf(version: number, due: z.ZodType) {
  return workflowContract({ ...declared, version, result: z.object({ due }) });
}

it.each([1, 3])('a client with only version %i parses the result with its schema', async (version) => {
  expect(await readResult([contractOf(version, z.coerce.date())])).toEqual({
    result: { due: new Date(DUE) },
    logs: [],
  });
});

it("the schema of the run's own version comes before the newest one", async () => {
  const { result } = await readResult([contractOf(2, z.string()), contractOf(3, z.coerce.date())]);

  expect(result).toEqual({ due: DUE });
});

it('a result that the schema of another version rejects is returned as stored, with a warning', async () => {
  expect(await readResult([contractOf(3, z.number())])).toEqual({
    result: { due: DUE },
    logs: [expect.stringContaining('result() returns an unparsed value')],
  });
});

it('a result keeps the fields that the schema of another version does not know', async () => {
  const contract = workflowContract({
    ...declared,
    version: 3,
    result: z.object({ payBy: z.string().default('never') }),
  });

  expect(await readResult([contract as never])).toEqual({ result: { due: DUE, payBy: 'never' }, logs: [] });
});
