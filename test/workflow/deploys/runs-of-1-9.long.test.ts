// The rules for idempotency keys, patches and schedules leave alone what release 1.9.0 has begun.
import { days, hours, seconds } from 'pulsework';
import type { ExtendedFlow, WorkflowOptions } from 'pulsework/workflow';
import { beforeEach, expect, it } from 'vitest';
import { z } from 'zod';
import { COMMIT_BY_VERSION } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases, type Release } from '../../support/workflow/two-releases.js';

type Run = (flow: ExtendedFlow) => Promise<unknown>;

const RELEASE_1_9 = COMMIT_BY_VERSION['1.9.0'];

beforeEach((context) => skipWithoutCommit(context, RELEASE_1_9));

async function createFleet() {
  const fleet = await twoReleases(() => [], RELEASE_1_9);
  let worker: Awaited<ReturnType<typeof fleet.addWorker>> | undefined;
  const deploy = async (release: Release, run: Run, options: Partial<WorkflowOptions> = {}) => {
    await worker?.stop();
    const job = release.defineWorkflow({ name: 'job', version: 1, input: z.null(), ...options, run });
    worker = await fleet.addWorker(release, { definitions: [job], scanIntervalMs: seconds(60) });
    return worker.workflows;
  };
  const within = async <T>(work: Promise<T>) => (await Promise.all([work, fleet.clock.advanceBy(seconds(5))]))[0];
  return { ...fleet, deploy, within };
}

const twoKeys: Run = async (flow) => {
  const first = await flow.step('charge', ({ idempotencyKey }) => idempotencyKey);
  await flow.sleep('pack', hours(1));
  return [first, await flow.step('ship', ({ idempotencyKey }) => idempotencyKey)];
};

it('a run of 1.9.0 keeps keys that no header can hold', async () => {
  const { deploy, old, within, clock } = await createFleet();
  await within((await deploy(old, twoKeys)).start('job', { id: 'Łódź', input: null }));
  const workflows = await deploy(current, twoKeys);
  await clock.advanceBy(hours(2));
  const key: unknown = expect.stringContaining('job/Łódź/1/');
  expect(await workflows.describe('job', 'Łódź')).toMatchObject({ result: [key, key] });
});

const priced =
  (price: (flow: ExtendedFlow) => number): Run =>
  async (flow) => {
    const packed = flow.sleep('pack', hours(1));
    await flow.publish('quotes', 'sent');
    const cents = price(flow);
    await packed;
    return cents;
  };
const onSale = priced((flow) => (flow.patched('sale') ? 500 : 900));
const fullPrice = priced(() => 900);

it('a run that took an unlisted patch continues only on code that asks for it', async () => {
  const { deploy, old, within, clock } = await createFleet();
  await within((await deploy(old, onSale)).start('job', { id: 'A', input: null }));
  const withoutPatch = await deploy(current, fullPrice);
  await clock.advanceBy(hours(2));
  expect((await withoutPatch.describe('job', 'A'))?.waits.at(-1)?.name).toBe('a worker that knows patch "sale"');

  const workflows = await deploy(current, onSale);
  await clock.advanceBy(hours(1));
  expect(await workflows.describe('job', 'A')).toMatchObject({ result: 500 });
});

it('a patch after a publish is false for a run that passed it on 1.9.0', async () => {
  const { deploy, old, within, clock } = await createFleet();
  await within((await deploy(old, fullPrice)).start('job', { id: 'A', input: null }));
  const workflows = await deploy(current, onSale, { patches: { current: ['sale'] } });
  await clock.advanceBy(hours(2));
  expect(await workflows.describe('job', 'A')).toMatchObject({ result: 900 });
});

it('a stored schedule keeps ticking although its timing is now refused', async () => {
  const { deploy, old, within, clock } = await createFleet();
  const timing = { cron: '0 9 */2 * 0-6', timeZone: 'BST', input: null };
  await within((await deploy(old, async () => null)).schedules.set('job', 'daily', timing));
  const workflows = await deploy(current, async () => null);
  await clock.advanceBy(days(2));
  expect(await workflows.list({ name: 'job', status: 'completed' })).toHaveLength(2);
  await expect(workflows.schedules.set('job', 'daily', timing)).rejects.toThrow('abbreviation');
});
