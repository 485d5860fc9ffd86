// The start options of docs/guides/workflows/workflow-client.md on three workers.
import { hours, minutes, seconds } from 'pulsework';
import { rehearse } from 'pulsework/operations';
import type { TestFleet } from 'pulsework/testing';
import {
  Workflow,
  defineWorkflow,
  workflowContract,
  type ExtendedFlow,
  type WorkflowOptions,
} from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { SHORT_EVENTS, stayDown } from '../support/events.js';
import { outage, running, startFleet } from '../support/story.js';

const contract = workflowContract({ name: 'reminder', version: 1, input: z.string(), idReuse: 'after-end' });
const at = (fleet: TestFleet, ms: number) => new Date(fleet.clock.now() + ms);

/** `effects` has the minute of each effect. A reminder waits for `read`, and takes a minute to withdraw. */
async function reminders(options: Pick<WorkflowOptions, 'limits' | 'timeoutMs' | 'idReuse'> = {}) {
  const effects: string[] = [];
  const record = (text: string) => effects.push(`${text} at ${Math.floor((fleet.clock.now() - zeroMs) / minutes(1))}`);
  const reminder = defineWorkflow({
    ...contract,
    ...options,
    input: z.string(),
    async run(flow, text) {
      await flow.step('send', () => record(`send ${text}`));
      try {
        return `${text} ${String(await flow.signal('read'))}`;
      } catch (error) {
        await flow.sleep('withdraw', minutes(1));
        await flow.step('withdrawn', () => record(`withdraw ${text}`));
        throw error;
      }
    },
  });
  const fleet: TestFleet = await startFleet({ ...running(reminder), status: false });
  const zeroMs = fleet.clock.now();
  const client = await fleet.connectClient([reminder]);
  const replace = (input: string, more = {}) =>
    client.start(contract, { id: 'ann', input, ifRunning: 'replace', ...more });
  return { fleet, client, effects, replace };
}

it.each(SHORT_EVENTS)('a delayed workflow runs once, on time, through %s', async (_, event) => {
  const { fleet, client, effects } = await reminders();
  const handle = await client.start(contract, { id: 'ann', input: 'a', startAt: at(fleet, minutes(10)) });
  await handle.signal('read', 'early');
  await client.start(contract, { id: 'ann', input: 'again', startAt: at(fleet, minutes(1)) });
  await event(fleet);
  expect([await handle.result(), effects]).toEqual(['a early', ['send a at 10']]);
});

it('a delayed start keeps its time and timeout when the database is down', async () => {
  const { fleet, client, effects } = await reminders();
  const end = fleet.isolateDatabase();
  await client.start(contract, { id: 'ann', input: 'a', startAt: at(fleet, minutes(10)), timeoutMs: minutes(3) });
  await fleet.advanceBy(minutes(2));
  end();
  await fleet.advanceBy(minutes(15));
  expect(effects).toEqual(['send a at 10', 'withdraw a at 14']);
});

it('a delayed workflow shows its start time, and nothing reports it as stuck', async () => {
  const { fleet, client } = await reminders({ limits: { concurrency: 1 } });
  const startAt = at(fleet, hours(1));
  const handle = await client.start(contract, { id: 'ann', input: 'a', startAt });
  const waiting = { status: 'running', startAtMs: +startAt, waits: [{ isStartDelay: true, untilMs: +startAt }] };
  expect(await handle.describe()).toMatchObject(waiting);
  await fleet.advanceBy(minutes(30));
  expect(await client.list()).toMatchObject([waiting]);
  expect(await handle.timeline()).toMatch(`waits for its start at ${startAt.toISOString()}`);
  expect(await handle.timeline()).not.toMatch('started');
  expect(fleet.logs).toEqual([]);
  const errorsOf = async (release: Parameters<TestFleet['deploy']>[0]) =>
    (await fleet.operate(rehearse, release)).findings.filter(({ status }) => status === 'error');
  expect(await errorsOf(fleet.worker(1).release)).toEqual([]);
  const next = defineWorkflow({ ...contract, version: 2, run: async () => undefined });
  expect(await errorsOf(running(next))).toMatchObject([{ check: 'versions', examples: ['ann'] }]);
});

it('a delayed workflow holds no permit, and queues from its start time', async () => {
  const { fleet, client, effects } = await reminders({ limits: { concurrency: 1 } });
  await client.start(contract, { id: 'late', input: 'late', startAt: at(fleet, minutes(5)) });
  for (const id of ['first', 'second']) await client.start(contract, { id, input: id });
  for (const id of ['first', 'second']) {
    await fleet.advanceBy(minutes(10));
    await client.signal(contract, id, 'read');
  }
  await fleet.advanceBy(minutes(1));
  expect(effects).toEqual(['send first at 0', 'send second at 10', 'send late at 20']);
});

it('a cancelled delay runs no code, and a retry restores the time', async () => {
  const { fleet, client, effects } = await reminders();
  const handle = await client.start(contract, { id: 'ann', input: 'a', startAt: at(fleet, minutes(10)) });
  await handle.cancel();
  await expect(handle.result()).rejects.toMatchObject({ code: 'WORKFLOW_CANCELLED' });
  expect(effects).toEqual([]);
  await handle.retry();
  await fleet.advanceBy(minutes(11));
  expect(effects).toEqual(['send a at 10']);
});

it('a cancellation counts although no worker sees it before the start time', async () => {
  const { fleet, client, effects } = await reminders();
  const options = { id: 'ann', input: 'a', startAt: at(fleet, minutes(1)), signal: 'read' };
  const handle = await client.signalWithStart(contract, options);
  await fleet.scale(0);
  await handle.cancel();
  await stayDown(fleet, minutes(5));
  await fleet.advanceBy(minutes(2));
  expect([(await handle.describe())?.status, effects]).toEqual(['cancelled', []]);
});

it('a pause holds a delayed workflow, and resume does not shorten the delay', async () => {
  const { fleet, client, effects } = await reminders();
  for (const id of ['held', 'resumed']) {
    await client.start(contract, { id, input: id, startAt: at(fleet, minutes(5)) });
    await client.pause(contract, id);
  }
  await client.unpause(contract, 'resumed');
  await fleet.advanceBy(minutes(8));
  await client.unpause(contract, 'held');
  await fleet.advanceBy(minutes(1));
  expect(effects).toEqual(['send resumed at 5', 'send held at 8']);
});

it.each([
  ['of the definition counts from the start time', undefined, 13],
  ['of the start can be shorter', minutes(1), 12],
  ['of the start can be longer', minutes(6), 17],
])('the timeout %s', async (_, timeoutMs, minute) => {
  const { fleet, client, effects } = await reminders({ timeoutMs: minutes(2) });
  const handle = await client.start(contract, { id: 'ann', input: 'a', startAt: at(fleet, minutes(10)), timeoutMs });
  await expect(handle.result()).rejects.toMatchObject({ cause: { code: 'WORKFLOW_TIMED_OUT' } });
  expect(effects).toEqual(['send a at 10', `withdraw a at ${minute}`]);
});

it('the timeout of a start spans continueAsNew, and applies again to a retry', async () => {
  @Workflow('poll', { version: 1, input: z.number() })
  class Poll {
    async run(flow: ExtendedFlow<Poll>, round: number) {
      await flow.sleep('wait', seconds(40));
      return flow.continueAsNew(round + 1);
    }
  }
  const fleet = await startFleet(running(Poll));
  const handle = await fleet.workflows.start(Poll, { id: 'a', input: 0, timeoutMs: seconds(100) });
  for (const round of [2, 4]) {
    await expect(handle.result()).rejects.toMatchObject({ cause: { code: 'WORKFLOW_TIMED_OUT' } });
    expect(await handle.describe()).toMatchObject({ input: round });
    await handle.retry();
  }
});

it('a signal that the run leaves unread begins the next run at its own start time', async () => {
  const { fleet, client, effects } = await reminders();
  const first = await client.start(contract, { id: 'ann', input: 'a' });
  await client.signalWithStart(contract, { id: 'ann', input: 'b', startAt: at(fleet, minutes(5)), signal: 'other' });
  await first.signal('read');
  await fleet.advanceBy(minutes(6));
  expect(effects).toEqual(['send a at 0', 'send b at 5']);
});

it.each(SHORT_EVENTS)('a replacement begins after the cleanup, with its signal, through %s', async (_, event) => {
  const { fleet, effects, replace } = await reminders();
  await replace('a');
  await fleet.advanceBy(seconds(1));
  const handle = await replace('b', { startAt: at(fleet, minutes(10)), eventId: 'b' });
  await handle.signal('read', 'by ann');
  await event(fleet);
  await replace('b', { startAt: at(fleet, minutes(1)), eventId: 'b' });
  expect(await handle.result()).toBe('b by ann');
  expect(effects).toEqual(['send a at 0', expect.stringMatching('withdraw a'), 'send b at 10']);
});

it('each replacement moves a delayed workflow, and only the last one runs', async () => {
  const { fleet, effects, replace } = await reminders();
  for (const input of ['a', 'b', 'c']) {
    await replace(input, { startAt: at(fleet, minutes(5)) });
    await fleet.advanceBy(minutes(3));
  }
  await fleet.advanceBy(minutes(10));
  expect(effects).toEqual(['send c at 11']);
});

it.each([false, true])('replacements from three workers at once leave one run (running: %s)', async (isRunning) => {
  const { fleet, effects, replace } = await reminders();
  if (isRunning) await replace('a').then(() => fleet.advanceBy(seconds(1)));
  const options = { id: 'ann', ifRunning: 'replace', startAt: at(fleet, minutes(5)) } as const;
  await Promise.all(fleet.workers.map(({ workflows, name }) => workflows.start(contract, { ...options, input: name })));
  await fleet.advanceBy(minutes(10));
  expect(effects.filter((effect) => !effect.includes(' a '))).toEqual([expect.stringMatching(/send worker-\d at 5/)]);
});

it('a replacement waits for the resume of a paused run, and a later cancellation withdraws it', async () => {
  const { fleet, client, effects, replace } = await reminders();
  await replace('a');
  await fleet.advanceBy(seconds(1));
  await client.pause(contract, 'ann');
  await replace('b');
  await fleet.advanceBy(minutes(3));
  await client.unpause(contract, 'ann');
  await fleet.advanceBy(minutes(2));
  await (await replace('c')).cancel();
  await fleet.advanceBy(minutes(3));
  expect(effects.filter((effect) => effect.startsWith('send'))).toEqual(['send a at 0', 'send b at 4']);
  expect(await client.describe(contract, 'ann')).toMatchObject({ input: 'b', status: 'cancelled' });
});

it('signalWithStart gives its signal to the replacement', async () => {
  const { fleet, client, replace } = await reminders();
  const options = { id: 'ann', ifRunning: 'replace', signal: 'read' } as const;
  expect(await (await client.signalWithStart(contract, { ...options, input: 'a', payload: 1 })).result()).toBe('a 1');
  await replace('b', { startAt: at(fleet, hours(1)) });
  expect(await (await client.signalWithStart(contract, { ...options, input: 'c', payload: 2 })).result()).toBe('c 2');
});

it('bad start options are rejected, and the running workflow continues', async () => {
  const { fleet, client, replace } = await reminders({ idReuse: undefined });
  await client.start(contract, { id: 'ann', input: 'a' });
  await expect(replace('b')).rejects.toThrow('set "idReuse"');
  const bad = { id: 'bob', input: 'b', startAt: new Date('soon'), timeoutMs: 0, ifRunning: 'stop' as never };
  await expect(client.start(contract, bad)).rejects.toThrow(/"startAt"[^]*"timeoutMs"[^]*"ifRunning"/);
  await fleet.advanceBy(minutes(1));
  expect(await client.list()).toMatchObject([{ id: 'ann', status: 'running' }]);
});

it.each([
  ['during the outage', minutes(2), minutes(3), /^send d at [56]$/],
  ['during the outage, and the last one later', minutes(2), minutes(10), /^send d at 10$/],
  ['just after the outage', minutes(5) + 100, minutes(10), /^send d at 10$/],
])('only the last replacement of a database outage runs, if the others are due %s', async (_, dueMs, lastMs, sent) => {
  const { fleet, effects, replace } = await reminders();
  const startAt = at(fleet, dueMs);
  const last = at(fleet, lastMs);
  const recovery = at(fleet, minutes(5));
  await replace('a', { startAt });
  await fleet.advanceBy(seconds(1));
  const end = fleet.isolateDatabase();
  for (const input of ['b', 'c']) await replace(input, { startAt });
  await replace('d', { startAt: last });
  await fleet.advanceBy(+recovery - fleet.clock.now());
  end();
  await fleet.advanceBy(minutes(7));
  expect(effects).toEqual([expect.stringMatching(sent)]);
});

it('a delayed workflow that is due during a broker outage begins on time', async () => {
  const { fleet, effects, replace } = await reminders();
  await replace('a', { startAt: at(fleet, minutes(1)) });
  await outage(fleet, fleet.isolateBroker());
  expect(effects).toEqual(['send a at 1']);
});
