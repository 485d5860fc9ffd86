// Rehearsals of the running release, which must pass and leave no trace whatever has happened before.
import { days, defineHandler, seconds, success, topic } from 'pulsework';
import { testFleet, type TestFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { passes, startFleet, verdictOf } from './verdicts.js';

const grades = topic<{ average: string }>('grades');

function school(calls: string[] = []) {
  const exam = defineWorkflow({
    name: 'exam',
    version: 1,
    input: z.array(z.number()),
    publishes: [grades],
    async run(flow: ExtendedFlow, marks: number[]) {
      await flow.step('seat', () => calls.push('seat'), { compensate: () => calls.push('unseat') });
      await flow.signal('marked');
      const average = marks.reduce((sum, mark) => sum + mark, 0) / marks.length;
      await flow.step('file', () => calls.push('file'), { compensate: 'unnecessary' });
      await flow.publish(grades, { average: String(average) });
      return `average: ${average}`;
    },
  });
  const handle = () => (calls.push('post'), success());
  return {
    ...running(exam),
    handlers: [defineHandler({ name: 'post', source: grades, subscription: 'post', handle })],
  };
}

async function sit(fleet: TestFleet, id: string, marks: number[], isMarked: boolean) {
  await fleet.workflows.start('exam', { id, input: marks });
  if (isMarked) await fleet.workflows.signal('exam', id, 'marked', null);
  await fleet.advanceBy(seconds(2));
}

test('a NaN that the running release sends too fails no rehearsal', async () => {
  const fleet = await startFleet(school(), 1);
  await sit(fleet, 'done', [], true);
  await sit(fleet, 'waiting', [], false);
  expect(fleet.published(grades).map(({ payload }) => payload)).toEqual([{ average: 'NaN' }]);
  expect(await verdictOf(fleet, school())).toMatchObject(passes());
});

test('woken sleeps and moved starts fail no rehearsal', async () => {
  const trial = defineWorkflow({
    name: 'trial',
    version: 1,
    input: z.null(),
    async run(flow) {
      await flow.sleep('period', days(14));
      await flow.step('bill', () => 'billed');
    },
  });
  const fleet = await startFleet(running(trial), 1);
  const until = new Date(fleet.clock.now() + days(30));
  for (const id of ['ended', 'moved']) await fleet.workflows.start(trial, { id, input: null });
  await fleet.workflows.start(trial, { id: 'delayed', input: null, startAt: until });
  await fleet.advanceBy(seconds(2));

  await fleet.workflows.wake(trial, 'ended', 'period');
  await fleet.workflows.wake(trial, 'moved', 'period', { until });
  await fleet.workflows.wake(trial, 'delayed', { start: true });
  await fleet.advanceBy(seconds(2));

  expect(await verdictOf(fleet, running(trial))).toMatchObject(passes());
});

test('a rehearsal after operator actions and a crash runs no step or handler, and writes nothing', async () => {
  const calls: string[] = [];
  const workflowStore = memoryWorkflowStore();
  await using fleet = await testFleet(school(calls), { workflowStore });
  await sit(fleet, 'done', [1, 2], true);
  for (const id of ['waiting', 'cancelled', 'terminated', 'retried']) await sit(fleet, id, [3], false);
  await fleet.workflows.cancel('exam', 'cancelled');
  for (const id of ['terminated', 'retried']) await fleet.workflows.terminate('exam', id);
  await fleet.advanceBy(seconds(2));
  await fleet.workflows.retry('exam', 'retried');
  await fleet.advanceBy(seconds(2));
  fleet.worker(1).crash();
  await fleet.scale(0);
  await fleet.advanceBy(seconds(60));
  const readState = async () => ({
    calls: [...calls],
    runs: await Promise.all((await workflowStore.list({ limit: 100 })).map((record) => workflowStore.read(record))),
    topics: fleet.broker
      .topics()
      .map((name) => [name, fleet.published(name).length, [...fleet.broker.stats(name).subscriptions.keys()]]),
  });
  const before = await readState();
  expect(await verdictOf(fleet, school(calls))).toMatchObject(passes(/^warning: found no running worker[^\n]*$/));
  expect(await readState()).toEqual(before);
});
