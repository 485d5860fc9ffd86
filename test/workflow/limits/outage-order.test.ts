// Starts that wait on a topic during a store outage join a limit's queue in their order.
import { minutes, seconds, topic } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import { Workflows, defineWorkflow, memoryWorkflowStore, startOn } from 'pulsework/workflow';
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { ids, running, startFleet } from '../../stories/support/story.js';

const requests = topic('requests', { payload: z.string() });
const events = topic<object>('pulsework-workflow-export');

function defineExport() {
  const begun: string[] = [];
  const definition = defineWorkflow({
    name: 'export',
    version: 1,
    input: z.string(),
    limits: { concurrency: 1 },
    triggers: [startOn(requests, { id: ({ payload }) => payload })],
    async run(flow) {
      await flow.step('begin', () => void begun.push(flow.id));
      await flow.sleep('work', seconds(1));
    },
  });
  return { begun, definition };
}

it.each([
  ['a client', seconds(7)],
  ['a client', 0],
  ['a trigger', seconds(7)],
  ['a trigger', 0],
])('starts by %s, %i ms apart, keep their order through a store outage on one worker', async (source, gapMs) => {
  const { begun, definition } = defineExport();
  const fleet = await startFleet(running(definition), { workers: 1 });
  const endOutage = fleet.isolateDatabase();
  for (const id of ids('export', 10)) {
    await (source === 'a client' ? fleet.workflows.start(definition, { id, input: id }) : fleet.publish(requests, id));
    await fleet.advanceBy(gapMs);
  }
  await fleet.advanceBy(seconds(5));
  endOutage();
  await fleet.advanceBy(minutes(1));

  expect(begun).toEqual(ids('export', 10));
});

it('a start that the store always rejects does not hold up the later ones', async () => {
  const { begun, definition } = defineExport();
  const kit = await testRuntime({ handlers: [] });
  onTestFinished(() => kit.close());
  const store = memoryWorkflowStore();
  const start = store.start.bind(store);
  vi.spyOn(store, 'start').mockImplementation((key, ...rest) =>
    key.id === 'rejected' ? Promise.reject(new Error('the statement timed out')) : start(key, ...rest),
  );
  await Workflows.start({ runtime: kit.runtime, store, definitions: [definition] });
  for (const id of ['rejected', 'a', 'b']) {
    await kit.runtime.publisher(events).publish({ v: 1, kind: 'start', id, input: id }, { key: id });
  }
  await kit.clock.advanceBy(seconds(30));

  expect(begun).toEqual(['a', 'b']);
});
