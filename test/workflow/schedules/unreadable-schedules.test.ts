// A worker lacks the key with which a schedule was stored.
import { Runtime, days, minutes, type WorkflowCodec } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { WorkflowClient } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { problemLog } from '../../support/problem-log.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { oneWorker } from '../../support/workflow/one-worker.js';
import { testCodec } from '../../support/workflow/test-codec.js';

const job = define('job', async () => 1);

async function storedWithLostKey() {
  const { fleet, store } = await oneWorker([define('other', async () => 1)]);
  const { logger, problems } = problemLog();
  const runtimeWith = async (workflowCodec: WorkflowCodec) => {
    const transport = embedded({ broker: fleet.broker });
    const runtime = await Runtime.start({ transport, handlers: [], logger, workflowCodec });
    onTestFinished(async () => {
      await Promise.all([runtime.close(), fleet.advanceBy(0)]);
    });
    return runtime;
  };
  const owner = await WorkflowClient.connect({
    runtime: await runtimeWith(testCodec('lost')),
    store,
    contracts: [job],
  });
  await Promise.all([owner.schedules.set(job, 'daily', { everyMs: days(1), input: 'stored' }), fleet.advanceBy(100)]);
  return { fleet, store, owner, problems, runtime: await runtimeWith(testCodec()) };
}

it('a worker reports once why it cannot read a schedule of its config, and leaves the schedule as it is', async () => {
  const { fleet, store, owner, problems, runtime } = await storedWithLostKey();
  const schedules = [{ workflow: job, id: 'daily', everyMs: days(1), input: 'configured' }];
  await fleet.worker([job], { runtime, store, schedules, scanIntervalMs: minutes(1) });
  await fleet.advanceBy(minutes(3));
  const warnings = problems().split('schedule could not be compared with the config').slice(1);

  expect(warnings).toEqual([expect.stringMatching(/^[^}]*lost/)]);
  expect(await owner.schedules.describe(job, 'daily')).toMatchObject({ input: 'stored' });
});

it('a client that cannot read a schedule lists it with the reason, and can delete it', async () => {
  const { fleet, store, owner, runtime } = await storedWithLostKey();
  const { schedules } = await WorkflowClient.connect({ runtime, store, contracts: [job] });

  expect(await schedules.list()).toMatchObject([{ id: 'daily', error: expect.stringContaining('lost') as string }]);
  expect((await Promise.all([schedules.delete(job, 'daily'), fleet.advanceBy(100)]))[0]).toBe(true);
  expect(await owner.schedules.list()).toEqual([]);
});
