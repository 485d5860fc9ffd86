// Limits on concurrency and rate, in virtual time.
import { minutes, seconds } from 'pulsework';
import { testRuntime, testWorkflow } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, workflowTimeline, type WorkflowLimits } from 'pulsework/workflow';
import { expect, it, vi } from 'vitest';
import { z } from 'zod';
import { begun, job, startAll } from './limited-job.js';

const key = (id: string): string => id.slice(0, 1);

it.each<[WorkflowLimits<string>, number[]]>([
  [{ concurrency: 2 }, [0, 0, 10, 10, 20]],
  [{ rate: { limit: 2, perMs: seconds(3) } }, [0, 0, 3, 3, 6]],
  [{ concurrency: 1, rate: { limit: 2, perMs: seconds(25) } }, [0, 10, 25, 35, 50]],
  [{ perKey: { key, concurrency: 1 } }, [0, 10, 20, 0, 10]],
  [{ concurrency: 2, perKey: { key, concurrency: 1 } }, [0, 10, 20, 0, 10]],
  // The rate of key "b" counts from when b1 began, not from when it passed the limit of its key.
  [{ concurrency: 1, perKey: { key, rate: { limit: 1, perMs: seconds(30) } } }, [0, 30, 60, 10, 40]],
])('with the limits %j, workflows begin after %j seconds', async (limits, expected) => {
  await using test = await testWorkflow(job(limits));
  await startAll(test, 'a1 a2 a3 b1 b2');
  await test.result('job', 'a3');
  await test.result('job', 'b2');
  const records = await test.workflows.list();
  expect(records.map(({ createdMs, endedMs = 0 }) => (endedMs - createdMs) / 1_000 - 10)).toEqual(expected);
});

it('a workflow holds its concurrency slot across continueAsNew, and the timeline shows how long the next workflow waited', async () => {
  await using test = await testWorkflow(job({ perKey: { key, concurrency: 1 } }, { runs: 2 }));
  await startAll(test, 'a1 a2');
  expect(workflowTimeline(await test.history('job', 'a2'))).toContain('waits for the limit of key "a"');
  await test.advanceBy(seconds(20));
  expect(begun(test)).toBe('a1 a1 a2');
  expect(workflowTimeline(await test.history('job', 'a2'))).toMatch(/admitted +after waiting 20 ?s/);
});

it.each([
  ['cancel', 'cancelled'],
  ['terminate', 'terminated'],
] as const)(
  "%s frees a workflow's queue position or concurrency slot, and retrying the workflow queues it again",
  async (end, status) => {
    await using test = await testWorkflow(job({ concurrency: 1, perKey: { key, concurrency: 2 } }));
    await startAll(test, 'a1 a2 a3');
    for (const id of ['a2', 'a1']) {
      await test.workflows[end]('job', id);
      await test.settled();
      expect(await test.describe('job', id)).toMatchObject({ status });
    }
    await test.workflows.retry('job', 'a2');
    await test.advanceBy(seconds(9));
    expect(begun(test)).toBe('a1 a3');
    await test.advanceBy(seconds(1));
    expect(begun(test)).toBe('a1 a3 a2');
  },
);

it.each([[{ concurrency: 3 }], [undefined]])(
  'workflows queued by a concurrency limit start after a deploy changes the limits to %j',
  async (limits) => {
    await using test = await testWorkflow(job({ concurrency: 1 }, { waits: true }));
    await startAll(test, 'a b c');
    await test.restart(job(limits, { waits: true }));
    await test.advanceBy(minutes(10));
    expect(begun(test)).toBe('a b c');
  },
);

it("the test kit's result() names the concurrency limit when a workflow is queued behind another that waits for a signal", async () => {
  await using test = await testWorkflow(job({ concurrency: 1 }, { waits: true }));
  await startAll(test, 'a b');
  await expect(test.result('job', 'b')).rejects.toThrow('the limit of the workflow type');
});

it('a limit key function that returns no string blocks the workflow until it is corrected', async () => {
  await using test = await testWorkflow(job({ perKey: { key: () => undefined as never, concurrency: 1 } }));
  await startAll(test, 'a');
  expect((await test.describe('job', 'a'))?.error?.message).toContain('"limits.perKey.key" must return a string');
  await test.restart(job({ perKey: { key, concurrency: 1 } }));
  expect(await test.describe('job', 'a')).toMatchObject({ status: 'completed' });
});

it('invalid workflow limits are rejected at startup', async () => {
  await expect(testWorkflow(job({ concurrency: 0, rate: { limit: 1e6, perMs: 1 }, perKey: { key } }))).rejects.toThrow(
    /limits.concurrency.*at most 10000.*needs "concurrency" or "rate"/s,
  );
});

it.each<[string, () => string, string]>([
  ['returns 256 characters', () => 'k'.repeat(256), 'running'],
  ['returns 257 characters', () => 'k'.repeat(257), 'blocked'],
  ['throws', () => JSON.parse('{') as string, 'blocked'],
])('a limit key is accepted only up to 256 characters: the function %s', async (_, keyOf, status) => {
  await using test = await testWorkflow(job({ perKey: { key: keyOf, concurrency: 1 } }));
  await startAll(test, 'a');

  expect(await test.describe('job', 'a')).toMatchObject({ status });
});

const nextVersion = (definition: ReturnType<typeof job>): ReturnType<typeof job> => ({
  ...definition,
  options: { ...definition.options, version: 2 },
});

it.each([{ concurrency: 1 }, undefined])(
  'the newest limit counts a workflow whose own limits are %j',
  async (limits) => {
    const old = job(limits, { waits: true });
    await using test = await testWorkflow(old);
    await startAll(test, 'a');
    await test.restart([old, nextVersion(job({ concurrency: 2 }, { waits: true }))]);
    await startAll(test, 'b c d');
    await test.advanceBy(minutes(11));

    expect(begun(test)).toBe('a b');
  },
);

it('an unfinished workflow counts towards limits that were added to its version', async () => {
  await using test = await testWorkflow(job(undefined, { waits: true }));
  await startAll(test, 'a');
  await test.restart(job({ concurrency: 1 }, { waits: true }));
  await startAll(test, 'b');
  expect((await test.describe('job', 'b'))?.waits).toMatchObject([{ limiter: 'type' }]);
  await test.signal('job', 'a', 'go');
  await test.advanceBy(seconds(1));

  expect(begun(test)).toBe('a b');
  expect(await test.describe('job', 'a')).toMatchObject({ status: 'completed' });
});

/** Runs one workflow to its end, and returns the record name of each store write. */
async function writtenRecords(limits: WorkflowLimits<string> | undefined): Promise<string[]> {
  const store = memoryWorkflowStore();
  const spies = [vi.spyOn(store, 'start'), vi.spyOn(store, 'append'), vi.spyOn(store, 'write')];
  const definition = defineWorkflow({ name: 'job', version: 1, input: z.string(), limits, run: async () => 'done' });
  await using kit = await testRuntime({ workflows: { store, definitions: [definition] }, workflowStore: store });
  for (const spy of spies) spy.mockClear();
  await kit.workflows.start(definition, { id: 'a', input: 'a' });
  await kit.advanceBy(minutes(11));
  expect(await store.get({ name: 'job', id: 'a' })).toMatchObject({ status: 'completed' });
  return spies.flatMap(({ mock }) => mock.calls.map(([{ name }]) => name));
}

it('a workflow without limits writes only its start and its end, and a limited workflow writes more', async () => {
  expect(await writtenRecords(undefined)).toEqual(['job', 'job']);
  expect((await writtenRecords({ concurrency: 1 })).length).toBeGreaterThan(2);
});
