// Rehearsals of releases that lose a store, a schedule or the topic of a remote step.
import { days, defineHandler, seconds, success } from 'pulsework';
import { rehearse } from 'pulsework/operations';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { running } from '../../stories/support/story.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { passes, startFleet, verdictOf } from './verdicts.js';

const report = define('report', async () => undefined);
const cleanup = define('cleanup', async () => undefined);

test.each([
  ['run the workflow', running(report), false, 'unchecked', 'the workers use another store'],
  ['do not run it yet', {}, true, 'info', 'there is no run to replay'],
])('a store without tables is judged by whether the workers %s', async (_, deployed, ok, status, reason) => {
  const handlers = [defineHandler({ name: 'audit', source: 'audits', subscription: 'audit', handle: () => success() })];
  const fleet = await startFleet({ handlers, ...deployed }, 1);
  const store = storeWith(memoryWorkflowStore(), { name: 'empty', openReadOnly: async () => undefined });

  const result = await fleet.operate((config, transport) =>
    rehearse({ ...config, workflows: { store, definitions: [report] } }, transport),
  );

  expect(result.findings).toContainEqual(
    expect.objectContaining({ status, message: `store "empty" has no workflow tables, so ${reason}` }),
  );
  expect(result.ok).toBe(ok);
});

test('the schedule of a removed workflow is named', async () => {
  const schedules = [{ id: 'nightly', workflow: cleanup, everyMs: days(1), input: null }];
  const fleet = await startFleet({ workflows: { ...running(report, cleanup).workflows, schedules } }, 1);
  await fleet.advanceBy(seconds(1));

  expect((await verdictOf(fleet, running(report))).text).toMatch(/"nightly" of workflow "cleanup" is no longer in the/);
});

test.each([
  ['another namespace', 'persistent://acme/bank/tests', []],
  ['a topic that a new handler of the release reads', 'tests', ['tests']],
])('a remote step may move to %s', async (_, topic, newSources) => {
  const options = { timeoutMs: 1_000, redelivery: { maxDeliveries: 1 } };
  const asking = (target: string, sources: readonly string[]) => ({
    ...running(
      define('edit', async (flow) => {
        await flow.signal('go');
        await flow.step('check', { topic: target, input: {} }, options).catch(() => null);
      }),
    ),
    handlers: sources.map((source) =>
      defineHandler({ name: source, source, subscription: source, handle: () => success() }),
    ),
  });
  const fleet = await startFleet(asking('checks', ['checks']), 1);
  for (const id of ['done', 'open']) await fleet.workflows.start('edit', { id, input: null });
  await fleet.workflows.signal('edit', 'done', 'go');
  await fleet.advanceBy(seconds(3));

  expect(await verdictOf(fleet, asking(topic, ['checks', ...newSources]))).toMatchObject(passes());
});
