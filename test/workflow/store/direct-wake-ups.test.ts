// A wake-up from the store reaches only one worker, which passes it on through the broker if it cannot serve it.
import { minutes } from 'pulsework';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import type { WorkflowKey } from '../../../src/ports/workflow/workflow-store.js';
import { readTopic } from '../../../src/testing/runtime/read-topic.js';
import { NO_SCANS, define } from '../../support/workflow/fleet-tools.js';
import { addBuiltInTraits } from '../../support/workflow/store-traits.js';
import { VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const key = (id: string) => ({ name: 'job', id });

/** The worker runs one workflow at a time, and each takes a minute. */
async function startWorker() {
  const store = memoryWorkflowStore();
  const fleet = new VirtualFleet(() => store);
  onTestFinished(() => fleet.advanceBy(minutes(3)).then(() => fleet.stopWorkers()));
  let listener: (key: WorkflowKey) => void;
  addBuiltInTraits(store, {
    wakeUps: {
      send: async (woken) => listener(woken),
      expectStart: () => () => undefined,
      receive: (_, given) => ((listener = given), () => undefined),
    },
  });
  const begun: string[] = [];
  const job = define('job', (flow) => flow.step('work', () => (begun.push(flow.id), fleet.pause(minutes(1)))));
  fleet.broker.createSubscription('pulsework-workflow-job', 'keep');
  await fleet.worker([job], { store, concurrency: 1, ...NO_SCANS });
  await fleet.advanceBy(100);
  return {
    begun,
    add: (id: string) => store.start(key(id), { version: 1, seed: id, attributes: {} }, fleet.clock.now()),
    lease: (id: string) => store.acquire(key(id), { owner: 'other', nowMs: fleet.clock.now(), leaseMs: minutes(9) }),
    wake: (id: string) => (listener(key(id)), fleet.advanceBy(100)),
    passedOn: async () =>
      (await readTopic(fleet.broker, fleet.clock, 'pulsework-workflow-job', 'reader')).map((message) => message.key),
  };
}

it('a worker keeps the wake-ups of a workflow that it can run, or is running', async () => {
  const { add, wake, begun, passedOn } = await startWorker();
  await add('a');
  await wake('a');
  await wake('a');

  expect([begun, await passedOn()]).toEqual([['a'], []]);
});

it('a worker passes on the wake-up of a workflow whose lease another worker holds', async () => {
  const { add, lease, wake, begun, passedOn } = await startWorker();
  await add('a');
  await lease('a');
  await wake('a');

  expect([begun, await passedOn()]).toEqual([[], ['a']]);
});

it('a busy worker passes on a wake-up', async () => {
  const { add, wake, begun, passedOn } = await startWorker();
  for (const id of ['a', 'b']) await add(id).then(() => wake(id));

  expect([begun, await passedOn()]).toEqual([['a'], ['b']]);
});
