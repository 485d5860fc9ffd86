// A limiter that loses its store in the middle of a pass resumes soon after the store is back.
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { embedded } from '../../../src/embedded.js';
import { PulseworkError, seconds } from '../../../src/index.js';
import { startApplication } from '../../../src/operations.js';
import { FakeClock, testFleet } from '../../../src/testing.js';
import { defineWorkflow, memoryWorkflowStore } from '../../../src/workflow.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { SILENT_LOGGER } from '../../support/workflow/worker-parts.js';

const reset = (): Promise<never> => Promise.reject(new PulseworkError('STORE_UNREACHABLE', 'the connection was reset'));

it('a limiter that could not deliver a permit tries again before its lease would expire', async () => {
  const store = memoryWorkflowStore();
  const steps: string[] = [];
  let failures = 0;
  const workflowStore = storeWith(store, {
    append(key, ...rest) {
      if (key.id !== 'b' || failures === 2) return store.append(key, ...rest);
      failures += 1;
      return reset();
    },
  });
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.string(),
    limits: { concurrency: 1 },
    async run(flow, id) {
      await flow.step('begin', () => void steps.push(`begin ${id}`));
      await flow.sleep('work', seconds(1));
      await flow.step('end', () => void steps.push(`end ${id}`));
    },
  });
  const fleet = await testFleet({ workflows: { store, definitions: [job] } }, { workers: 1, workflowStore });
  onTestFinished(() => fleet.close());
  const client = await fleet.connectClient([job]);

  for (const id of ['a', 'b', 'c']) await client.start(job, { id, input: id });
  await fleet.advanceBy(seconds(10));

  expect(steps).toEqual(['begin a', 'end a', 'begin b', 'end b', 'begin c', 'end c']);
  expect(failures).toBe(2);
});

it.each([
  { name: 'fails', answer: reset },
  { name: 'hangs', answer: () => new Promise<never>(() => undefined) },
])('a shutdown does not wait for the release of a failed pass while the store $name', async ({ answer }) => {
  const clock = new FakeClock();
  const memory = memoryWorkflowStore();
  let isDown = false;
  let writesInOutage = 0;
  const store = storeWith(memory, {
    append(key, ...rest) {
      isDown ||= key.id === 'b';
      return isDown ? reset() : memory.append(key, ...rest);
    },
    write(...call) {
      if (!isDown) return memory.write(...call);
      writesInOutage += 1;
      return answer();
    },
  });
  const limits = { rate: { limit: 1, perMs: seconds(1) } };
  const job = defineWorkflow({ name: 'job', version: 1, input: z.null(), limits, run: () => Promise.resolve() });
  const config = { logger: SILENT_LOGGER, workflows: { store, definitions: [job] } };
  const { runtime, workflows } = await startApplication(config, embedded({ clock }));
  onTestFinished(async () => {
    await Promise.all([runtime.close(), clock.advanceBy(seconds(60))]);
  });
  for (const id of ['a', 'b']) await workflows?.start(job, { id, input: null });
  await clock.advanceUntil(() => writesInOutage > 0, { maxMs: seconds(10) });
  const writesBeforeShutdown = writesInOutage;

  let isDrained = false;
  void runtime.drain().then(({ complete }) => (isDrained = complete));
  await clock.advanceBy(seconds(2));

  expect(isDrained).toBe(true);
  expect(writesInOutage).toBe(writesBeforeShutdown);
});
