// The schedules in a config, from docs/guides/workflows/workflow-schedules.md, through deploys of three workers.
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { days, hours, minutes, seconds } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { PulseworkModule } from 'pulsework/nestjs';
import { rehearse } from 'pulsework/operations';
import { testRuntime } from 'pulsework/testing';
import {
  Workflow,
  defineWorkflow,
  memoryWorkflowStore,
  scheduledTime,
  type ExtendedFlow,
  type ScheduleDefinition,
} from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { runCli } from '../../support/fixtures/run-cli.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { SHORT_EVENTS, stayDown } from '../support/events.js';
import { running, startFleet } from '../support/story.js';

/** `ticks` has the input and the minute of each report. */
function reports() {
  const ticks: string[] = [];
  const version = (number: number) =>
    defineWorkflow({
      name: 'report',
      version: number,
      input: z.string(),
      run: (flow, input) => flow.step('send', () => ticks.push(`${input} ${scheduledTime(flow)!.getUTCMinutes()}`)),
    });
  const release = (input?: string, options: Partial<ScheduleDefinition> = {}, versions = [1]) => {
    const schedule = {
      workflow: 'report',
      id: 'often',
      everyMs: minutes(2),
      catchUp: 'none',
      input,
      ...options,
    } as const;
    const { workflows } = running(...versions.map(version));
    return {
      status: false,
      workflows: { ...workflows, schedules: input === undefined ? undefined : [schedule] },
    } as const;
  };
  return { ticks, release };
}

it.each(SHORT_EVENTS)('a half-finished rollout keeps the new schedule through %s', async (_, event) => {
  const { ticks, release } = reports();
  const fleet = await startFleet(release('old', { catchUp: 'all' }));
  const endMs = fleet.clock.now() + minutes(9);
  await fleet.deploy(release('new', { catchUp: 'all' }), { workers: 2, pauseMs: 0 });
  await fleet.worker(3).restart();
  await fleet.advanceBy(seconds(110));
  await event(fleet);
  await fleet.advanceBy(endMs - fleet.clock.now());
  expect(ticks).toEqual(['new 2', 'new 4', 'new 6', 'new 8']);
});

it.each([0, 20, 45, 70, 100])('a rollback %i s into the interval loses no tick', async (second) => {
  const { ticks, release } = reports();
  const old = release('old');
  const fleet = await startFleet(old);
  await fleet.deploy(release('new'), { pauseMs: 0 });
  await fleet.advanceBy(seconds(120 + second));
  await fleet.deploy(old, { pauseMs: 0 });
  await fleet.advanceBy(seconds(270 - second));
  expect(ticks).toEqual(['new 2', expect.stringMatching(/ 4$/), 'old 6']);
});

it('a rollback returns to the old version and timing, and the next rollout to the new ones', async () => {
  const { ticks, release } = reports();
  const old = release('old');
  const next = release('new', { everyMs: minutes(3) }, [1, 2]);
  const fleet = await startFleet(old);
  for (const each of [next, old]) {
    await fleet.deploy(each, { pauseMs: 0 });
    await fleet.advanceBy(seconds(200));
  }
  await fleet.deploy(next, { workers: 1, pauseMs: 0 });
  await fleet.advanceBy(minutes(3));
  expect(ticks).toEqual(['new 3', 'old 6', 'new 9']);
  expect((await fleet.workflows.list()).map(({ version }) => version)).toEqual([2, 1, 2]);
});

it('a pause survives a restart, a change, a removal and its rollback', async () => {
  const { ticks, release } = reports();
  const fleet = await startFleet(release('old'));
  await fleet.workflows.schedules.pause('report', 'often');
  await fleet.restart({ pauseMs: 0 });
  for (const each of [release('new'), release()]) await fleet.deploy(each, { pauseMs: 0 });
  await fleet.advanceBy(days(2) + minutes(1));
  await fleet.deploy(release('new'), { pauseMs: 0 });
  await fleet.advanceBy(minutes(2));
  await fleet.workflows.schedules.resume('report', 'often');
  await fleet.advanceBy(minutes(2));
  expect(ticks).toEqual(['new 4']);
});

it('a removed schedule ticks until its last worker is gone, and is deleted a day later', async () => {
  const { ticks, release } = reports();
  const fleet = await startFleet(release('old'));
  const without = release();
  await fleet.deploy(without, { workers: 2, pauseMs: 0 });
  await fleet.advanceBy(seconds(130));
  await fleet.deploy(without);
  await fleet.advanceBy(minutes(5));
  expect(await fleet.workflows.schedules.list()).toMatchObject([{ error: expect.stringContaining('in its config') }]);
  expect(JSON.stringify(fleet.logs)).toContain('schedule stopped');
  await fleet.advanceBy(days(1));
  expect([ticks, await fleet.workflows.schedules.list()]).toEqual([['old 2'], []]);
});

it.each(['removed', 'without workers'])('a schedule that was %s for hours catches up', async (state) => {
  const { ticks, release } = reports();
  const old = release('old', { catchUp: 'latest' });
  const fleet = await startFleet(old);
  if (state === 'removed') await fleet.deploy(release(), { pauseMs: 0 });
  await stayDown(fleet, 0);
  if (state === 'removed') await fleet.advanceBy(hours(3) + minutes(5));
  else await stayDown(fleet, hours(3) + minutes(5));
  await fleet.deploy(old, { pauseMs: 0 });
  await fleet.advanceBy(seconds(90));
  expect(ticks).toEqual(['old 4', 'old 6']);
});

it('the config takes over from set(), which is refused until a minute after a rollback', async () => {
  const { ticks, release } = reports();
  const old = release();
  const fleet = await startFleet(old);
  const set = () => fleet.workflows.schedules.set('report', 'often', { everyMs: minutes(2), input: 'set' });
  await set();
  await fleet.deploy(release('config'), { workers: 1, pauseMs: 0 });
  await expect(set()).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
  await fleet.advanceBy(seconds(130));
  await expect(fleet.workflows.schedules.delete('report', 'often')).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
  await fleet.deploy(old, { pauseMs: 0 });
  await fleet.advanceBy(minutes(1));
  await set();
  await fleet.advanceBy(minutes(3));
  expect(ticks).toEqual(['config 2', 'set 4', 'set 6']);
});

it('a worker and a rehearsal report every invalid schedule', async () => {
  const { release } = reports();
  const fleet = await startFleet(release('old'));
  const good = release('new').workflows;
  const [schedule] = good.schedules!;
  const changes = [{}, {}, { id: 'a', input: 1 }, { id: 'b', cron: 'soon' }, { workflow: 'other' }];
  const bad = { workflows: { ...good, schedules: changes.map((change) => ({ ...schedule!, ...change })) } };
  const problems = /repeats the schedule[^]*does not match the schema[^]*"cron" is invalid[^]*schedules\[4\].workflow/;
  const { findings } = await fleet.operate(rehearse, bad);
  expect(findings).toContainEqual(
    expect.objectContaining({ status: 'error', message: expect.stringMatching(problems) }),
  );
  await expect(fleet.worker(1).restart(bad)).rejects.toThrow(problems);
});

it('the CLI pauses a schedule of the config, and does not pretend to change it', async () => {
  const workflowStore = storeWith(memoryWorkflowStore(), { name: 'shared' });
  const config = reports().release('old');
  const fleet = await startFleet(config, { workflowStore });
  const setup = { config: { workflows: { ...config.workflows, store: workflowStore } } };
  const run = (line: string) => runCli(['schedules', ...line.split(' ')], setup);
  expect(await run('set report often --every 1h --input "x"')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('config'),
  });
  await run('pause report often');
  expect(await fleet.workflows.schedules.list()).toMatchObject([{ input: 'old', paused: true, isInConfig: true }]);
});

it('testRuntime and the NestJS module run the schedule of a decorated class', async () => {
  const inputs: string[] = [];
  @Workflow('report', { version: 1, input: z.string() })
  class Report {
    run(flow: ExtendedFlow<Report>, input: string) {
      return flow.step('send', () => inputs.push(input));
    }
  }
  const schedules = (input: string) => [{ workflow: Report, id: 'often', everyMs: minutes(1), input }];
  await using test = await testRuntime({ workflows: { ...running(Report).workflows, schedules: schedules('kit') } });
  await test.advanceBy(seconds(70));
  const fleet = await startFleet({ handlers: [] }, { workers: 1 });
  const workflows = { store: memoryWorkflowStore(), schedules: schedules('nest') };
  @Module({
    imports: [PulseworkModule.forRoot({ transport: embedded({ broker: fleet.broker }), workflows })],
    providers: [Report],
  })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
  await fleet.advanceBy(seconds(70));
  await fleet.run(app.close());
  expect(inputs).toEqual(['kit', 'nest']);
});

it('a tick just after the rollback of a version runs the old version', async () => {
  const { ticks, release } = reports();
  const old = release('old');
  const fleet = await startFleet(old);
  await fleet.deploy(release('new', {}, [1, 2]), { pauseMs: 0 });
  await fleet.advanceBy(seconds(110));
  await fleet.deploy(old, { pauseMs: 0 });
  await fleet.advanceBy(minutes(3));
  expect(ticks).toEqual(['old 2', 'old 4']);
});

it('a process whose "only" leaves out the workflow starts, and does not decide about its schedule', async () => {
  const { ticks, release } = reports();
  const fleet = await startFleet({ ...release('worker'), only: ['report'] });
  const api = await fleet.startService({ ...release('api'), only: [] });
  await fleet.advanceBy(minutes(3));
  expect(ticks).toEqual(['worker 2']);
  expect(await api.workflows.schedules.describe('report', 'often')).toMatchObject({ isInConfig: true });
});
