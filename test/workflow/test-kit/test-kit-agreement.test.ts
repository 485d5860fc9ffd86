// The test kit passes what production passes, and fails what production fails.
import { defer, defineHandler, hours, minutes, topic } from 'pulsework';
import { replayHistory, testWorkflow, workflowCrashes, type CrashScenario } from 'pulsework/testing';
import { defineWorkflow, stepResult } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { define } from '../../support/workflow/fleet-tools.js';

const START = { id: 'A', input: null };
const dated = defineWorkflow({
  name: 'dated',
  version: 1,
  input: z.date(),
  run: async (flow, at) => [at, await flow.signal('add'), await flow.signal('add')].map(Number),
});

async function runWithoutFault(events: CrashScenario['events']) {
  const runs = [];
  for await (const { run } of workflowCrashes(() => ({ definitions: [dated], events }), { calls: () => [] })) {
    runs.push(run);
  }
  return runs[0]!;
}

it('workflowCrashes delivers dates, and signals that are sent at the same moment', async () => {
  const about = { afterMs: 0, workflow: dated, id: 'A' };
  const { workflows, violations } = await runWithoutFault([
    { ...about, start: new Date(1) },
    { ...about, signal: 'add', payload: 2n },
    { ...about, signal: 'add', payload: new Date(3) },
  ]);

  expect([workflows[0]?.result, violations]).toEqual([[1, 2, 3], []]);
});

it('workflowCrashes reports an event that its workflow rejects', async () => {
  const { violations } = await runWithoutFault([{ afterMs: 0, workflow: dated, id: 'A', start: 'today' }]);

  expect(violations).toEqual([expect.stringContaining('does not match the schema'), 'dated A was never started']);
});

it('replayHistory rejects a condition that would block a worker', async () => {
  const code = (isMet: () => boolean) => define('main', (flow) => flow.condition('ready', isMet));
  await using test = await testWorkflow(code(() => false));
  await test.start('main', START);
  const broken = code(() => JSON.parse('{') as boolean);

  await expect(replayHistory(broken, await test.history('main', 'A'))).rejects.toThrow('flow.condition() threw');
});

it('result() reaches the timeout of a workflow that waits for a child', async () => {
  const idle = define('idle', (flow) => flow.signal('never'));
  const main = defineWorkflow({
    name: 'main',
    version: 1,
    input: z.null(),
    timeoutMs: hours(1),
    run: (flow) => flow.child(idle, null),
  });
  await using test = await testWorkflow([main, idle]);
  await test.start(main, START);

  await expect(test.result(main, 'A')).rejects.toMatchObject({ code: 'WORKFLOW_CANCELLED' });
});

it('result() waits for a poll of another workflow only if that workflow can end', async () => {
  const slow = define('slow', (flow) =>
    flow.signal('go').then(() => flow.sleep('wait', minutes(20)).then(() => 'done')),
  );
  const main = define('main', (flow) => flow.handle(slow, 'A').result());
  await using test = await testWorkflow([main, slow]);
  for (const workflow of [slow, main]) await test.start(workflow, START);
  await expect(test.result(main, 'A')).rejects.toThrow('cannot finish');
  await test.signal(slow, 'A', 'go');

  expect(await test.result(main, 'A')).toBe('done');
});

it('result() waits for a handler that defers a remote step', async () => {
  const labels = topic('labels');
  let calls = 0;
  const printer = defineHandler({
    name: 'printer',
    source: labels,
    subscription: 'printer',
    handle: (delivery) => (++calls === 1 ? defer(minutes(10), 'no paper') : stepResult(delivery, 'printed')),
  });
  const main = define('main', (flow) => flow.step('label', { topic: labels, input: 1 }));
  await using test = await testWorkflow(main, { handlers: [printer] });
  await test.start(main, START);

  expect(await test.result(main, 'A')).toBe('printed');
});

const limited = defineWorkflow({
  name: 'limited',
  version: 1,
  input: z.null(),
  limits: { rate: { limit: 1, perMs: hours(1) } },
  timeoutMs: minutes(1),
  run: (flow) => flow.step('work', () => 'done'),
});

it.each(['cancellation', 'timeout'])('replayHistory accepts the %s of a queued workflow', async (end) => {
  await using test = await testWorkflow(limited);
  for (const id of ['A', 'B']) await test.start(limited, { id, input: null });
  if (end === 'cancellation') await test.cancel(limited, 'B');
  await expect(test.result(limited, 'B')).rejects.toMatchObject({ code: 'WORKFLOW_CANCELLED' });

  await expect(replayHistory(limited, await test.history(limited, 'B'))).resolves.toBeUndefined();
});

it('workflowCrashes does not list limiters as workflows', async () => {
  const events = [{ afterMs: 0, workflow: limited, id: 'A', start: null }];
  const seen: string[] = [];
  for await (const { run } of workflowCrashes(() => ({ definitions: [limited], events }), { calls: () => [] })) {
    seen.push(...run.workflows.map(({ name, status }) => `${name} ${status}`));
  }

  expect(seen).toEqual(['limited completed']);
});

it('published() shows a tombstone as null', async () => {
  await using test = await testWorkflow(limited);
  await test.broker.publish('prices', { payload: null, key: 'tea', properties: {} });

  expect(await test.published('prices')).toEqual([null]);
});
