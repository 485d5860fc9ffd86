// Recipes of docs/guides/workflows/workflow-schedules.md and workflow-steps.md on three workers.
import { days, minutes, poison, seconds } from 'pulsework';
import type { FleetProcess, TestFleet } from 'pulsework/testing';
import { WorkflowError, defineWorkflow, scheduledTime, type RunningStep } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { crashAll } from '../support/events.js';
import { results } from '../support/shop.js';
import { ids, running, startFleet } from '../support/story.js';

it('an urgent video passes the queue of bulk videos during a deploy', async () => {
  const begun = new Set<string>();
  const release =
    () =>
    ({ sleep }: FleetProcess) =>
      running(
        defineWorkflow({
          name: 'render',
          version: 1,
          input: z.object({ videoId: z.string(), isBulk: z.boolean() }),
          limits: {
            concurrency: 10,
            perKey: { key: ({ videoId, isBulk }) => (isBulk ? 'bulk' : `video ${videoId}`), concurrency: 6 },
          },
          run: (flow, { videoId }) =>
            flow.step('render', ({ signal }) => {
              begun.add(videoId);
              return sleep(minutes(3), signal);
            }),
        }),
      );
  const fleet = await startFleet(release());
  const bulk = ids('bulk', 14);
  const urgent = ids('urgent', 5);
  for (const id of bulk) await fleet.workflows.start('render', { id, input: { videoId: id, isBulk: true } });
  await fleet.deploy(release(), { workers: 1 });
  for (const id of urgent) await fleet.workflows.start('render', { id, input: { videoId: id, isBulk: false } });
  await fleet.advanceBy(seconds(10));
  expect([...begun].toSorted()).toEqual([...bulk.slice(0, 6), ...urgent.slice(0, 4)]);
  await fleet.deploy(release());
  await results(fleet, 'render', [...bulk, ...urgent]);
  expect(begun.size).toBe(19);
});

it('a repeated backfill builds each day once through a deploy, and does not delay the next tick', async () => {
  const dayByKey = new Map<string, number>();
  const release =
    () =>
    ({ sleep }: FleetProcess) =>
      running(
        defineWorkflow({
          name: 'report',
          version: 1,
          input: z.enum(['live', 'backfill']),
          limits: { perKey: { key: (kind) => kind, concurrency: 2 } },
          async run(flow) {
            const day = scheduledTime(flow);
            if (day === undefined) throw flow.failure('the id must end with the time of a tick');
            await flow.step('build', ({ idempotencyKey }) => {
              dayByKey.set(idempotencyKey, day.getTime());
              return sleep(seconds(20));
            });
          },
        }),
      );
  const fleet = await startFleet(release());
  const tonightMs = fleet.clock.now() - (fleet.clock.now() % minutes(1)) + minutes(1);
  const tonight = new Date(tonightMs);
  const cron = `${tonight.getUTCMinutes()} ${tonight.getUTCHours()} * * *`;
  await fleet.workflows.schedules.set('report', 'nightly', { cron, timeZone: 'UTC', input: 'live' });
  const ticks = Array.from({ length: 13 }, (_, index) => tonightMs - days(12 - index));
  const backfill = async (times: number[]) => {
    for (const ms of times) {
      await fleet.workflows.start('report', { id: `nightly@${new Date(ms).toISOString()}`, input: 'backfill' });
    }
  };
  await backfill(ticks.slice(0, 12));
  await fleet.advanceBy(tonightMs + seconds(5) - fleet.clock.now());
  expect([...dayByKey.values()]).toContain(tonightMs);
  expect(dayByKey.size).toBeLessThan(ticks.length);
  await fleet.deploy(release());
  await backfill(ticks);
  await fleet.advanceBy(minutes(5));
  expect([...dayByKey.values()].toSorted((a, b) => a - b)).toEqual(ticks);
});

describe('retry a child', () => {
  const failedInStep = (error: unknown) =>
    error instanceof WorkflowError && (error.cause as { code?: string } | undefined)?.code === 'WORKFLOW_STEP_FAILED';

  async function startProvisioning(failures: number) {
    const created = new Set<string>();
    const deleted = new Set<string>();
    const create = ({ idempotencyKey }: RunningStep) => {
      created.add(idempotencyKey);
      return idempotencyKey;
    };
    const release =
      (attempts: number) =>
      ({ sleep }: FleetProcess) =>
        running(
          defineWorkflow({
            name: 'provision-tenant',
            version: 1,
            input: z.string(),
            async run(flow) {
              await flow.step('create', create, {
                compensate: (key) => deleted.add(key),
              });
              const start = () =>
                sleep(seconds(10)).then(() => (created.size <= failures ? poison('no capacity') : undefined));
              await flow.step('start', start, { compensate: 'unnecessary' });
            },
          }),
          defineWorkflow({
            name: 'onboard',
            version: 1,
            input: z.string(),
            async run(flow, tenant) {
              const maxAttempts = await flow.step('max attempts', () => attempts);
              for (let attempt = 1; ; attempt++) {
                try {
                  return await flow.child('provision-tenant', tenant);
                } catch (error) {
                  if (attempt >= maxAttempts || !failedInStep(error)) throw error;
                  await flow.sleep('back off', minutes(attempt));
                }
              }
            },
          }),
        );
    const fleet = await startFleet(release(3));
    await fleet.workflows.start('onboard', { id: 'acme', input: 'acme' });
    await fleet.advanceBy(seconds(1));
    const outcome = async () => {
      await fleet.advanceBy(minutes(6));
      return [(await fleet.workflows.describe('onboard', 'acme'))?.status, created.size, deleted.size];
    };
    return { fleet, release, outcome };
  }

  it.each([
    [2, ['completed', 3, 2]],
    [9, ['failed', 3, 3]],
  ])('with %i failures, makes three attempts through a crash and a deploy that allows one', async (failures, end) => {
    const { fleet, release, outcome } = await startProvisioning(failures);
    await fleet.advanceBy(seconds(30));
    await crashAll(fleet);
    await fleet.deploy(release(1));
    expect(await outcome()).toEqual(end);
  });

  const child = async (fleet: TestFleet) =>
    fleet.workflows.handle('provision-tenant', (await fleet.workflows.list({ name: 'provision-tenant' }))[0]!.id);

  it.each([
    ['the parent is cancelled', (fleet: TestFleet) => fleet.workflows.cancel('onboard', 'acme'), ['cancelled', 1, 1]],
    ['the child is cancelled', async (fleet: TestFleet) => (await child(fleet)).cancel(), ['failed', 1, 1]],
    ['the child is terminated', async (fleet: TestFleet) => (await child(fleet)).terminate(), ['failed', 1, 0]],
  ])('starts no second child when %s', async (_, stop, end) => {
    const { fleet, outcome } = await startProvisioning(0);
    await stop(fleet);
    expect(await outcome()).toEqual(end);
  });
});

it('a large export stays out of the history, and is sent whole after a timeout, a deploy and a retry', async () => {
  const bucket = new Map<string, Uint8Array>();
  const sent: Uint8Array[] = [];
  const mail = { isUp: false };
  const release =
    () =>
    ({ sleep }: FleetProcess) =>
      running(
        defineWorkflow({
          name: 'export',
          version: 1,
          input: z.string(),
          async run(flow) {
            const key = await flow.step(
              'export',
              async ({ idempotencyKey, attempt }) => {
                const own = `exports/${idempotencyKey}/${attempt}`;
                await sleep(seconds(attempt === 1 ? 20 : 1));
                bucket.set(own, new Uint8Array(1_000_000).fill(attempt));
                return own;
              },
              { timeoutMs: seconds(3) },
            );
            await flow.step('send', () => (mail.isUp ? void sent.push(bucket.get(key)!) : poison('mail is down')));
          },
        }),
      );
  const fleet = await startFleet(release());
  await fleet.workflows.start('export', { id: 'acme', input: 'acme' });
  await fleet.advanceBy(seconds(30));
  await fleet.deploy(release());
  mail.isUp = true;
  await fleet.workflows.retry('export', 'acme');
  await results(fleet, 'export', ['acme']);
  expect(sent.map((data) => [data.length, data[0]])).toEqual([[1_000_000, 2]]);
  expect(bucket.size).toBe(2);
  expect(JSON.stringify(await fleet.workflows.history('export', 'acme')).length).toBeLessThan(10_000);
});
