// The schedules of `schedules.set` beside the last release.
import { Runtime, minutes, seconds } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { WorkflowClient } from 'pulsework/workflow';
import { beforeEach, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases, type Release } from '../../support/workflow/two-releases.js';

const reportOf = (release: Release) => [
  release.defineWorkflow({ name: 'report', version: 1, input: z.string(), run: async () => undefined }),
];
const often = (input: string) => ({ everyMs: minutes(1), input });

beforeEach((context) => skipWithoutCommit(context, LAST_RELEASE));

it('a worker of the last release gives the ticks their tenant, and keeps it when it rewrites the schedule', async () => {
  const { old, clock, broker, store, addWorker, addClient } = await twoReleases(reportOf, LAST_RELEASE);
  const { workflows } = await addWorker(old);
  const plugins = [{ name: 'tenants', onCreate: () => ({ tenant: 'north' }) }];
  const runtime = await Runtime.start({ transport: embedded({ broker }), clock, handlers: [], plugins });
  onTestFinished(async () => {
    await runtime.close();
  });
  const api = await WorkflowClient.connect({ runtime, store, contracts: reportOf(current) });
  const operator = await addClient();

  await api.schedules.set('report', 'often', often('first'));
  await clock.advanceBy(seconds(70));
  await workflows.schedules.pause('report', 'often');
  await workflows.schedules.resume('report', 'often');
  await clock.advanceBy(seconds(10));
  await operator.schedules.set('report', 'often', often('second'));
  await clock.advanceBy(minutes(1));

  expect(await operator.list({ name: 'report' })).toMatchObject([
    { input: 'first', attributes: { tenant: 'north' } },
    { input: 'second', attributes: { tenant: 'north' } },
  ]);
});

it('a set() of the last release applies once the config that owned the schedule has gone', async () => {
  const { old, clock, addWorker } = await twoReleases(reportOf, LAST_RELEASE);
  const withConfig = await addWorker(current, { schedules: [{ workflow: 'report', id: 'often', ...often('config') }] });
  const { workflows } = await addWorker(current);
  const released = await addWorker(old);
  await released.workflows.schedules.set('report', 'often', often('set'));
  await released.stop();
  expect(await workflows.schedules.describe('report', 'often')).toMatchObject({ input: 'config' });

  await withConfig.stop();
  await clock.advanceBy(minutes(3));

  expect(await workflows.schedules.describe('report', 'often')).toMatchObject({ input: 'set' });
});
