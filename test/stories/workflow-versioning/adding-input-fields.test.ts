// docs/guides/workflows/workflow-versioning.md, "Add an input field": callers send the field while old workers are still running.
import { minutes, seconds, topic } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, startOn, type WorkflowOptions } from 'pulsework/workflow';
import * as v from 'valibot';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { ids, running, startFleet } from '../support/story.js';

const EMPLOYEES = ids('employee', 9);
const Salary = z.object({ cents: z.number() });
const WithBonus = Salary.extend({ bonus: z.number().default(0) });
const PAY = { cents: 1_000, bonus: 50 };

/** The workflow returns the input that its step has seen. */
const paying = (input: WorkflowOptions['input'], options: Partial<WorkflowOptions> = {}) =>
  running(
    defineWorkflow({
      name: 'pay',
      version: 1,
      input,
      triggers: [startOn(topic('salaries', { payload: input }), { id: ({ key }) => key! })],
      ...options,
      async run(flow, salary) {
        flow.query('currency', () => 'EUR');
        await flow.sleep('review', seconds(10));
        return flow.step('transfer', () => salary);
      },
    }),
  );

async function halfway(before: ReturnType<typeof paying>, after: ReturnType<typeof paying>) {
  const fleet = await startFleet(before);
  await fleet.deploy(after, { workers: 1 });
  return fleet;
}

async function startAll(fleet: TestFleet, input: unknown) {
  for (const [index, id] of EMPLOYEES.entries()) {
    await fleet.worker((index % 3) + 1).workflows.start('pay', { id, input });
  }
}

async function publishAll(fleet: TestFleet, input: unknown) {
  for (const key of EMPLOYEES) await fleet.publish(topic('salaries'), input, { key });
}

async function paidAfter(fleet: TestFleet, waitMs: number) {
  await fleet.advanceBy(waitMs);
  return (await fleet.workflows.list({ name: 'pay' })).map(({ result, status }) => result ?? status);
}

const everyone = (paid: unknown) => EMPLOYEES.map(() => paid);

test.each([
  ['start()', startAll],
  ['a trigger', publishAll],
])('a bonus that arrives through %s halfway through its rollout is paid', async (_, send) => {
  const fleet = await halfway(paying(Salary), paying(WithBonus));
  await send(fleet, PAY);
  expect(await paidAfter(fleet, seconds(30))).toEqual(everyone(PAY));
});

test.each([
  ['Zod', z.object({ lines: z.array(Salary).nullable() }), z.object({ lines: z.array(WithBonus).nullable() })],
  [
    'named Zod',
    z.object({ lines: z.array(Salary.meta({ id: 'Salary' })) }),
    z.object({ lines: z.array(WithBonus.meta({ id: 'WithBonus' })) }),
  ],
  [
    'Valibot',
    v.object({ lines: v.nullable(v.array(v.object({ cents: v.number() }))) }),
    v.object({ lines: v.nullable(v.array(v.object({ cents: v.number(), bonus: v.optional(v.number(), 0) }))) }),
  ],
])('a bonus that a %s schema adds to the items of a list is paid', async (_, before, after) => {
  const fleet = await halfway(paying(before), paying(after));
  await publishAll(fleet, { lines: [PAY] });
  expect(await paidAfter(fleet, seconds(30))).toEqual(everyone({ lines: [PAY] }));
});

test('a bonus is paid if its run starts just after the first new worker', async () => {
  const fleet = await startFleet(paying(Salary));
  await fleet.deploy(paying(WithBonus), { workers: 1, pauseMs: 1 });
  await startAll(fleet, PAY);
  expect(await paidAfter(fleet, seconds(30))).toEqual(everyone(PAY));
});

test('runs with a bonus pass through a limit', async () => {
  const limits = { concurrency: 3 };
  const fleet = await halfway(paying(Salary, { limits }), paying(WithBonus, { limits }));
  await publishAll(fleet, PAY);
  expect(await paidAfter(fleet, minutes(2))).toEqual(everyone(PAY));
});

test('an old worker answers the queries of a run with a bonus', async () => {
  const fleet = await halfway(paying(Salary), paying(WithBonus));
  await fleet.worker(1).workflows.start('pay', { id: 'ann', input: PAY });
  expect(await fleet.worker(3).workflows.query('pay', 'ann', 'currency')).toBe('EUR');
});

test('old workers keep the runs without a bonus', async () => {
  const fleet = await halfway(paying(Salary), paying(WithBonus));
  await fleet.worker(1).stop();
  await publishAll(fleet, { cents: 1_000 });
  expect(await paidAfter(fleet, seconds(20))).toEqual(everyone({ cents: 1_000 }));
});

test('a trigger does not store a field that no release knows', async () => {
  const fleet = await halfway(paying(Salary), paying(WithBonus));
  await publishAll(fleet, { ...PAY, diagnosis: 'private' });
  await fleet.settled();
  expect((await fleet.workflows.list({ name: 'pay' })).map(({ input }) => input)).toEqual(everyone(PAY));
});

test.each([
  ['its last optional field', Salary, minutes(2)],
  ['one of its optional fields', Salary.extend({ note: z.string().optional() }), seconds(15)],
])('runs with a bonus finish after a release has removed it as %s', async (_, after, waitMs) => {
  const fleet = await startFleet(paying(WithBonus.extend(after.shape)));
  await fleet.deploy(paying(after));
  await startAll(fleet, PAY);
  expect(await paidAfter(fleet, waitMs)).toEqual(everyone({ cents: 1_000 }));
});

test('two releases that each lack a field of the other do not wait for each other', async () => {
  const fleet = await halfway(paying(WithBonus), paying(Salary.extend({ premium: z.number().default(0) })));
  for (const id of EMPLOYEES) await fleet.worker(1).workflows.start('pay', { id, input: { ...PAY, premium: 50 } });
  expect(await paidAfter(fleet, seconds(30))).toEqual(everyone({ cents: 1_000, premium: 50 }));
});

test('a run with a declared bonus and a later premium waits for a release that knows both', async () => {
  const premium = { premium: z.number().default(0) };
  const fleet = await halfway(paying(WithBonus), paying(Salary.extend(premium)));
  await fleet.worker(3).workflows.start('pay', { id: 'ann', input: { ...PAY, premium: 50 } });
  expect(await paidAfter(fleet, seconds(30))).toEqual(['running']);
  await fleet.deploy(paying(WithBonus.extend(premium)));
  expect(await paidAfter(fleet, minutes(5))).toEqual([{ ...PAY, premium: 50 }]);
});

test('old workers without a trigger leave the runs with a bonus that a new worker has begun', async () => {
  const paidBy = (release: string, input: WorkflowOptions['input']) =>
    running(
      defineWorkflow({
        name: 'pay',
        version: 1,
        input,
        async run(flow) {
          await flow.signal('approved');
          return flow.step('transfer', () => release);
        },
      }),
    );
  const fleet = await startFleet(paidBy('old', Salary));
  await fleet.deploy(paidBy('new', WithBonus), { workers: 1, pauseMs: 1 });
  for (const id of EMPLOYEES) await fleet.worker(1).workflows.start('pay', { id, input: PAY });
  await fleet.advanceBy(seconds(1));
  for (const id of EMPLOYEES) await fleet.worker(3).workflows.signal('pay', id, 'approved');
  expect(await paidAfter(fleet, seconds(30))).toEqual(everyone('new'));
});
