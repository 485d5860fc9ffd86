// docs/guides/workflows/workflow-callbacks.md: an answer counts from its arrival, and one that nothing reads leaves a warning.
import { days, hours, minutes, seconds, topic } from 'pulsework';
import { defineWorkflow, resolveOn, workflowContract, workflowEvents, type ExtendedFlow } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../support/story.js';

const contract = workflowContract({ name: 'job', version: 1, input: z.null() });
const answers = topic('answers', { payload: z.string() });
type Run = (flow: ExtendedFlow, ask: (timeoutMs?: number) => Promise<unknown>) => Promise<unknown>;
const withTimeout: Run = async (_, ask) => (await ask(minutes(2))) ?? 'expired';
const inScope: Run = (flow, ask) => flow.scope('ask', () => ask(), { timeoutMs: minutes(2) }).catch(() => 'expired');

async function waiting(run = withTimeout, workers = 3) {
  let token = '';
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.null(),
    triggers: [resolveOn(answers, { callback: 'reply', key: ({ key }) => key! })],
    run: (flow) =>
      run(flow as ExtendedFlow, async (timeoutMs) => {
        const callback = await flow.callback('reply', { key: flow.id, timeoutMs });
        await flow.step('ask', () => void (token = callback.token));
        return callback.result;
      }),
  });
  const release = { ...running(job), status: false };
  const fleet = await startFleet(release, { workers });
  const client = await fleet.connectClient([contract]);
  await client.start(contract, { id: 'a', input: null });
  await fleet.advanceBy(seconds(1));
  return {
    fleet,
    client,
    release,
    token,
    byToken: (given = token, value = 'yes') =>
      client
        .resolve(given, value, { timeoutMs: seconds(5) })
        .catch((error: unknown) => (error as { code: string }).code),
    byKey: (key = 'a') => fleet.publish(answers, 'yes', { key }),
    result: async () => (await client.describe(contract, 'a'))?.result,
    warnings: (text: string) => fleet.logs.filter(({ message }) => message.includes(text)).map(({ fields }) => fields),
  };
}

test.each([
  ['byToken', 'callback', withTimeout],
  ['byToken', 'scope', inScope],
  ['byKey', 'callback', withTimeout],
  ['byKey', 'scope', inScope],
] as const)(
  'an answer %s after the timeout of its %s does not count, although no worker was running',
  async (how, _, run) => {
    const job = await waiting(run);
    await job.fleet.scale(0);
    await job.fleet.advanceBy(minutes(3));
    await job[how]();
    await job.fleet.scale(3, job.release);
    await job.fleet.advanceBy(minutes(1));
    expect([await job.result(), await job.byToken()]).toEqual(['expired', 'gone']);
    expect(job.warnings('had closed')).toHaveLength(how === 'byKey' ? 1 : 0);
  },
);

test.each([
  [0, 'yes'],
  [3, 'expired'],
])('an event in minute %i of a store outage that outlasts the timeout gives "%s"', async (minute, expected) => {
  const { fleet, byKey, result } = await waiting();
  const end = fleet.isolateDatabase();
  await fleet.advanceBy(minutes(minute));
  await byKey();
  await fleet.advanceBy(minutes(3));
  end();
  await fleet.advanceBy(minutes(2));
  expect(await result()).toBe(expected);
});

test('an answer by token is rejected in a long store outage, and does not count', async () => {
  const { fleet, byToken, result } = await waiting();
  const end = fleet.isolateDatabase();
  expect(await byToken()).toBe('STORE_FAILED');
  await fleet.advanceBy(minutes(3));
  end();
  await fleet.advanceBy(minutes(2));
  expect([await result(), await byToken()]).toEqual(['expired', 'gone']);
});

test.each<[string, Run]>([
  ['has ended', withTimeout],
  ['has moved on', (flow, ask) => withTimeout(flow, ask).then(() => flow.signal('never'))],
])('a late event leaves a warning if its workflow %s', async (_, run) => {
  const { fleet, byKey, warnings } = await waiting(run);
  await fleet.advanceBy(minutes(3));
  await byKey();
  await fleet.advanceBy(seconds(10));
  expect(warnings('had closed')).toMatchObject([
    { workflow: 'job', id: 'a', source: expect.stringContaining('answers') },
  ]);
});

test.each<[string, Run]>([
  ['has ended', withTimeout],
  ['has moved on', (flow, ask) => withTimeout(flow, ask).then(() => flow.signal('never'))],
])('a duplicate of the accepted event is not reported as late if its workflow %s', async (_, run) => {
  const { fleet, warnings } = await waiting(run);
  const counts: number[] = [];
  for (const answer of ['yes', 'yes', 'no', 'yes']) {
    await fleet.publish(answers, answer, { key: 'a' });
    await fleet.advanceBy(seconds(10));
    counts.push(warnings('had closed').length);
  }
  expect(counts).toEqual([0, 0, 1, 1]);
});

test('only the early events that nothing has read leave a dead letter or a warning when they expire', async () => {
  const { fleet, client, byKey, warnings } = await waiting(withTimeout, 1);
  for (const id of ['in time', 'too late', 'never']) await client.signal('job', id, 'paid');
  await client.cancel('job', 'never');
  for (const key of ['a', 'a', 'in time', 'never']) await byKey(key);
  await client.start(contract, { id: 'in time', input: null });
  await fleet.advanceBy(hours(24) + minutes(1));
  await client.start(contract, { id: 'too late', input: null });
  await fleet.advanceBy(days(6) + hours(2));
  const letters = fleet.deadLetters(workflowEvents('job')).map(({ reason }) => reason);
  expect(letters.toSorted()).toEqual([
    expect.stringMatching(/in time.* ended without reading this signal/),
    expect.stringMatching(/never.* of this cancellation/),
    expect.stringMatching(/never.* of this signal/),
    expect.stringMatching(/too late.* of this signal/),
  ]);
  const answer = { workflow: 'job', source: expect.stringContaining('answers') as unknown };
  expect(warnings('callback event expired')).toMatchObject([answer, answer]);
});
