// Step limits through crashes and deploys, what they cost, and how they are declared.
import { days, minutes, seconds, topic } from 'pulsework';
import { testFleet, testWorkflow, type TestFleet } from 'pulsework/testing';
import {
  Workflow,
  defineWorkflow,
  memoryWorkflowStore,
  stepLimit,
  type ExtendedFlow,
  type StepLimit,
} from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { range } from '../../support/workflow/limiter-site.js';
import { MeteredProvider } from '../../support/workflow/metered-provider.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { testCodec } from '../../support/workflow/test-codec.js';
import { VirtualFleet } from '../../support/workflow/virtual-fleet.js';

const one = stepLimit('provider', { concurrency: 1 });
const define = (name: string, run: (flow: ExtendedFlow) => Promise<unknown>) =>
  defineWorkflow({ name, version: 1, input: z.null(), run });

function createSite() {
  let fleet!: TestFleet;
  const provider = new MeteredProvider(() => fleet.clock);
  const job = (name: string, limit: StepLimit | undefined, durationMs: number) =>
    define(name, (flow) => flow.step('call', () => provider.call(flow.id, durationMs), { limit }));
  const open = async (...args: Parameters<typeof testFleet>) => {
    fleet = await testFleet(...args);
    onTestFinished(() => fleet.close());
    return fleet;
  };
  return { provider, job, open };
}

async function startEach(workflows: TestFleet['workflows'], name: string, ids: Iterable<string | number>) {
  for (const id of ids) await workflows.start(name, { id: `${id}`, input: null });
}

describe('after a crash', () => {
  it('the permit returns with the lease, and not after the backoff of a step that crashes again', async () => {
    const { provider, job, open } = createSite();
    const fleet = await open(running(job('job', one, seconds(5))), { workers: 1 });
    await startEach(fleet.workflows, 'job', 'ab');
    await fleet.advanceBy(seconds(1));
    fleet.worker(1).crash();
    await fleet.worker(1).restart();
    await fleet.advanceBy(seconds(45));

    expect(provider.names).toEqual(['a', 'b', 'a']);
    expect(provider.peakConcurrency()).toBe(1);
  });

  it('a service that stays down keeps no permit from another, and continues when it returns', async () => {
    const { provider, job, open } = createSite();
    const fleet = await open(running(job('up', one, seconds(1))), { workers: 1 });
    const service = await fleet.startService(running(job('down', one, seconds(1))));
    await startEach(service.workflows, 'down', range(30));
    await fleet.advanceBy(500);
    service.crash();
    await startEach(fleet.workflows, 'up', ['other']);
    await fleet.advanceBy(minutes(4));
    expect(provider.names).toEqual(['0', 'other']);

    await service.restart();
    await fleet.advanceBy(minutes(2));
    expect(new Set(provider.names).size).toBe(31);
    expect(provider.peakConcurrency()).toBe(1);
  });

  it('a long attempt keeps its permit through the audits', async () => {
    const { provider, job, open } = createSite();
    const fleet = await open(running(job('job', one, minutes(20))));
    await startEach(fleet.workflows, 'job', 'ab');
    await fleet.advanceBy(minutes(21));

    expect(provider.names).toEqual(['a', 'b']);
    expect(provider.peakConcurrency()).toBe(1);
  });

  it('an outage of the database loses no permit', async () => {
    const { provider, job, open } = createSite();
    const fleet = await open(running(job('job', one, seconds(1))));
    await startEach(fleet.workflows, 'job', 'abc');
    await fleet.advanceBy(500);
    const end = fleet.isolateDatabase();
    await fleet.advanceBy(seconds(5));
    end();
    await fleet.advanceBy(seconds(10));

    expect(provider.names).toEqual(['a', 'b', 'c']);
  });
});

describe('a deploy', () => {
  it.each([
    { from: 4, to: 2 },
    { from: 2, to: 4 },
  ])('changes the concurrency of a queue from $from to $to', async ({ from, to }) => {
    const { provider, job, open } = createSite();
    const release = (concurrency: number) => running(job('job', stepLimit('provider', { concurrency }), seconds(5)));
    const fleet = await open(release(from));
    await startEach(fleet.workflows, 'job', range(220));
    await fleet.deploy(release(to));
    await fleet.advanceBy(seconds(90));
    provider.calls.length = 0;
    await fleet.advanceBy(seconds(30));

    expect(provider.peakConcurrency()).toBe(to);
  });

  it('removes the limit, and every queued step still runs once', async () => {
    const { provider, job, open } = createSite();
    const fleet = await open(running(job('job', one, seconds(5))));
    await startEach(fleet.workflows, 'job', range(30));
    await fleet.deploy(running(job('job', undefined, seconds(5))));
    await fleet.advanceBy(seconds(20));

    expect(provider.names.toSorted()).toEqual(range(30).map(String).toSorted());
  });
});

it.each([1, 3])(
  'queued steps go on while slow runs of their type wait for the slots of %i workers',
  async (workers) => {
    const { provider, open } = createSite();
    const job = define('job', (flow) =>
      flow.id.startsWith('slow')
        ? flow.step('import', () => provider.call('import', minutes(2), flow.id))
        : flow.step('call', () => provider.call('call', seconds(1)), { limit: one }),
    );
    const fleet = await open({ workflows: { ...running(job).workflows, concurrency: 2 } }, { workers });
    await startEach(fleet.workflows, 'job', range(10));
    await fleet.advanceBy(500);
    const slowIds = range(30).map((n) => `slow-${n}`);
    await startEach(fleet.workflows, 'job', slowIds);
    await fleet.advanceBy(minutes(5));

    expect(provider.names.filter((name) => name === 'call')).toHaveLength(10);
    expect(provider.peakConcurrency()).toBe(1);
  },
);

it('each key keeps the numbers that its steps declare', async () => {
  const { provider, open } = createSite();
  const call = (flow: ExtendedFlow, key: string, concurrency: number, durationMs: number) =>
    flow.step('call', () => provider.call(key, durationMs, key), {
      limit: stepLimit('provider', { concurrency }).forKey(key),
    });
  const small = define('small', (flow) => call(flow, 'small', 1, minutes(5)));
  const large = define('large', (flow) => flow.all(range(1_000).map((n) => call(flow, `large ${n}`, 5, 1))));
  const fleet = await open(running(small, large), { workers: 1 });
  await startEach(fleet.workflows, 'small', range(5));
  await fleet.advanceBy(minutes(2));
  await startEach(fleet.workflows, 'large', ['l']);
  await fleet.advanceBy(minutes(1));

  expect(provider.calls).toHaveLength(1_001);
  expect(provider.peakConcurrency()).toBe(1);
});

it('cancelled steps of a long queue use none of the rate', async () => {
  const { provider, job, open } = createSite();
  const limit = stepLimit('provider', { rate: { limit: 1, perMs: minutes(1) } });
  const fleet = await open(running(job('job', limit, 1)), { workers: 1 });
  await startEach(fleet.workflows, 'job', range(250));
  await fleet.advanceBy(seconds(1));
  for (const n of range(249).slice(1)) await fleet.workflows.cancel('job', `${n}`);
  await fleet.advanceBy(seconds(70));

  expect(provider.names).toEqual(['0', '249']);
});

it('one run with more steps than its waits list keeps to the limit and uses it', async () => {
  const { provider, open } = createSite();
  const limit = stepLimit('provider', { concurrency: 120 });
  const job = define('job', (flow) =>
    flow.all(range(360).map((n) => flow.step('call', () => provider.call(`${n}`, minutes(3)), { limit }))),
  );
  const fleet = await open(running(job));
  await startEach(fleet.workflows, 'job', ['j']);
  await fleet.advanceBy(minutes(9) + seconds(10));

  expect(await fleet.workflows.describe(job, 'j')).toMatchObject({ status: 'completed' });
  expect(provider.peakConcurrency()).toBe(120);
});

it('services with different codecs share a limit, and the store has no key in clear text', async () => {
  const { provider, job, open } = createSite();
  const workflowStore = memoryWorkflowStore();
  const release = (name: string) => ({
    ...running(job(name, one.forKey('alice@example.com'), seconds(1))),
    workflowCodec: testCodec(name),
  });
  const fleet = await open(release('first'), { workers: 1, workflowStore });
  const service = await fleet.startService(release('second'));
  await startEach(fleet.workflows, 'first', range(110));
  await startEach(service.workflows, 'second', 'ab');
  await fleet.advanceBy(seconds(1));
  expect(JSON.stringify(await workflowStore.list({ limit: 1000 }))).not.toContain('alice');
  await fleet.advanceBy(minutes(5));

  expect(provider.calls).toHaveLength(112);
  expect(provider.peakConcurrency()).toBe(1);
  expect(fleet.logs).toEqual([]);
});

it('an unused limiter and its pages are deleted', async () => {
  const { job, open } = createSite();
  const workflowStore = memoryWorkflowStore();
  const fleet = await open(running(job('job', one, 100)), { workers: 1, workflowStore });
  await startEach(fleet.workflows, 'job', range(150));
  await fleet.advanceBy(days(2));

  const names = (await workflowStore.list({ limit: 1000 })).map(({ name }) => name);
  expect(names.filter((name) => name.includes('limiter'))).toEqual([]);
});

describe('a limit that is never reached', () => {
  async function countWrites(limit: StepLimit | undefined, stepCount: number) {
    const store = memoryWorkflowStore();
    const fleet = new VirtualFleet(() => store);
    onTestFinished(() => fleet.stopWorkers());
    let count = 0;
    const counted = (['start', 'append', 'acquire', 'write'] as const).map((name) => [
      name,
      (...args: unknown[]) => ((count += 1), Reflect.apply(store[name], store, args) as unknown),
    ]);
    const job = define('job', async (flow) => {
      for (const n of range(stepCount)) await flow.step(`call ${n}`, () => undefined, { limit });
    });
    const workflows = await fleet.worker([job], { store: storeWith(store, Object.fromEntries(counted) as object) });
    // The first run creates the limiter.
    for (const id of ['first', 'second']) {
      count = 0;
      await workflows.start(job, { id, input: null });
      await fleet.advanceBy(100);
    }
    expect(await workflows.list({ status: 'completed' })).toHaveLength(2);
    return count;
  }

  it.each([
    { concurrency: 1 },
    { rate: { limit: 100, perMs: minutes(1) } },
    { concurrency: 5, rate: { limit: 100, perMs: minutes(1) } },
  ])('adds two writes to a step, with %j', async (options) => {
    const added =
      (await countWrites(stepLimit('provider', options).forKey('m'), 3)) - (await countWrites(undefined, 3));

    expect(added).toBe(6);
  });
});

describe('in the workflow test kit', () => {
  it('a decorated class waits for its rate in virtual time', async () => {
    const limit = stepLimit('mail', { rate: { limit: 1, perMs: days(1) } });
    @Workflow('digest', { version: 1, input: z.null() })
    class Digest {
      async run(flow: ExtendedFlow<Digest>) {
        const startMs = flow.now();
        await flow.map('send', range(3), () => undefined, { limit });
        return Math.round((flow.now() - startMs) / days(1));
      }
    }
    await using test = await testWorkflow(Digest);

    await test.start(Digest, { id: 'd', input: null });

    expect(await test.result(Digest, 'd')).toBe(2);
  });

  it.each([
    ['an object', () => undefined, { concurrency: 1 }, '"limit" must come from stepLimit()'],
    ['a remote step', { topic: topic('calls'), input: 1 }, one, 'a remote step cannot have a "limit"'],
  ])('%s with a limit is refused', async (_, work, limit, message) => {
    const job = define('job', (flow) => flow.step('call', work as never, { limit } as never));
    await using test = await testWorkflow(job);

    await test.start(job, { id: 'j', input: null });

    await expect(test.result(job, 'j')).rejects.toThrow(message);
  });
});

it.each([
  [() => stepLimit('', { concurrency: 1 }), 'the name must be a string'],
  [() => stepLimit('provider', {}), 'it needs "concurrency" or "rate"'],
  [() => stepLimit('provider', { concurrency: 0 }), '"concurrency" must be a positive integer'],
  [() => stepLimit('provider', { rate: { limit: 1 } as never }), '"rate.perMs"'],
  [() => one.forKey(undefined as never), '"forKey" needs a string, got undefined'],
])('a wrong declaration is refused: %#', (declare, message) => {
  expect(declare).toThrow(message);
});
