// Release 1.9.0 begins a run in journal format 5, which release 1.1.0 blocks, cancels or retries after a rollback.
// This release finishes whatever they have left.
import * as core from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import * as workflow from 'pulsework/workflow';
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { COMMIT_BY_VERSION } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { releasedPackage } from '../../support/workflow/released-package.js';
import { current, storeOfRelease } from '../../support/workflow/two-releases.js';

const { minutes, seconds } = core;
const RELEASE_1_1 = COMMIT_BY_VERSION['1.1.0'];
const RELEASE_1_9 = COMMIT_BY_VERSION['1.9.0'];
const KEY = { name: 'job', id: 'a' };

interface Case {
  /** Brings the run to format 5 within a minute. */
  readonly run: (flow: workflow.ExtendedFlow, isOld: boolean) => Promise<unknown>;
  readonly options?: Pick<workflow.WorkflowOptions, 'patches'>;
  readonly cancellations?: number;
}

const CASES: Record<string, Case> = {
  'a cleanup step': {
    run: (flow, isOld) => flow.step('clean up', () => 1, isOld ? {} : { onCancel: 'finish' }),
  },
  'a race loser that is awaited again': {
    async run(flow) {
      const wait = flow.sleep('long', seconds(20));
      await flow.race({ wait, reminder: flow.sleep('short', seconds(1)) });
      await wait;
    },
  },
  'a second cancellation': {
    cancellations: 2,
    async run(flow) {
      for (const name of ['first', 'second']) await flow.signal(name).catch(() => undefined);
    },
  },
  'a batch': {
    async run(flow, isOld) {
      const batch = isOld ? flow.signal('item') : flow.collect('item', { maxItems: 2 });
      await flow.race({ batch, idle: flow.sleep('idle', seconds(1)) });
    },
  },
  'a declared patch': {
    options: { patches: { current: ['check'] } },
    async run(flow, isOld) {
      if (!isOld && flow.patched('check')) await flow.step('check', () => 1);
    },
  },
};

async function startInFormat5({ run, options, cancellations = 0 }: Case) {
  const old = await releasedPackage(RELEASE_1_1);
  const clock = new FakeClock();
  const broker = new EmbeddedBroker({ clock });
  const store = workflow.memoryWorkflowStore();
  await store.open();
  const steps: unknown[] = [];
  const runtimes: core.Runtime[] = [];
  const stop = async () => {
    await Promise.all([...runtimes.splice(0).map((each) => each.drain()), clock.advanceBy(1_000)]);
  };
  onTestFinished(stop);
  const addWorker = async (release: typeof current) => {
    const logger = core.consoleLogger({ level: 'silent' });
    const runtime = await release.Runtime.start({ transport: embedded({ broker }), clock, handlers: [], logger });
    runtimes.push(runtime);
    const isOld = release === old;
    const job = release.defineWorkflow({
      name: 'job',
      version: 1,
      input: z.null(),
      ...(isOld ? {} : options),
      async run(flow: workflow.ExtendedFlow) {
        await flow.step('charge', () => steps.push('charge'));
        await run(flow, isOld);
        await flow.sleep('pack', minutes(2));
        const address = await flow.signal('address');
        await flow.step('ship', () => steps.push(`ship ${String(address)}`));
      },
    });
    return release.Workflows.start({
      runtime,
      store: release === current ? store : storeOfRelease(release, store),
      definitions: [job],
    });
  };
  const workflows = await addWorker(await releasedPackage(RELEASE_1_9));
  await workflows.start('job', { id: 'a', input: null });
  for (let n = 0; n < cancellations; n++) await clock.advanceBy(seconds(1)).then(() => workflows.cancel('job', 'a'));
  await clock.advanceBy(minutes(1));
  const read = async () => (await store.read(KEY))!;
  expect((await read()).journal).toContainEqual(expect.objectContaining({ format: 5 }));
  return { old, clock, steps, stop, addWorker, read };
}

describe.each(Object.entries(CASES))('a run with %s', (_, story) => {
  beforeEach((context) => skipWithoutCommit(context, RELEASE_1_1));

  it('keeps its journal, timer and signal through a rollback', async () => {
    const { old, clock, steps, stop, addWorker, read } = await startInFormat5(story);
    await stop();
    const { journal } = await read();
    await (await addWorker(old)).signal('job', 'a', 'address', 'home');
    await clock.advanceBy(minutes(10));
    expect(await read()).toMatchObject({ record: { status: 'blocked' }, journal });
    expect(steps).toEqual(['charge']);
    await stop();
    await addWorker(current);
    await clock.advanceBy(minutes(1));

    expect([(await read()).record.status, steps]).toEqual(['completed', ['charge', 'ship home']]);
  });

  it('keeps a cancellation that arrives during a rollback', async () => {
    const { old, clock, steps, stop, addWorker, read } = await startInFormat5(story);
    await stop();
    await (await addWorker(old)).cancel('job', 'a');
    await clock.advanceBy(minutes(5));
    await stop();
    const workflows = await addWorker(current);
    await clock.advanceBy(minutes(1));
    // This code has swallowed an earlier cancellation, so only a forced one reaches it.
    if (story.cancellations !== undefined) {
      expect((await read()).record.status).toBe('running');
      await workflows.cancel('job', 'a', { force: true });
      await clock.advanceBy(minutes(1));
    }

    expect([(await read()).record.status, steps]).toEqual(['cancelled', ['charge']]);
  });

  it('ends once after release 1.1.0 has terminated and retried it', async () => {
    const { old, clock, steps, stop, addWorker, read } = await startInFormat5(story);
    await stop();
    const oldWorkflows = await addWorker(old);
    await oldWorkflows.terminate('job', 'a');
    await clock.advanceBy(minutes(1));
    expect((await read()).record.status).toBe('terminated');
    await oldWorkflows.retry('job', 'a');
    for (const name of ['first', 'second', 'address']) await oldWorkflows.signal('job', 'a', name, 'home');
    await clock.advanceBy(minutes(5));
    await stop();
    const workflows = await addWorker(current);
    await clock.advanceBy(minutes(5));
    // The retry of release 1.1.0 ignores the format, so the old code has begun the path without the patch.
    if (story.options?.patches !== undefined) {
      expect([(await read()).record.status, steps]).toEqual(['blocked', ['charge']]);
      await workflows.terminate('job', 'a');
      await clock.advanceBy(minutes(1));
      await workflows.retry('job', 'a');
      await workflows.signal('job', 'a', 'address', 'home');
      await clock.advanceBy(minutes(5));
    }

    expect([(await read()).record.status, steps]).toEqual(['completed', ['charge', 'ship home']]);
  });
});

describe('a run with callbacks', () => {
  beforeEach((context) => skipWithoutCommit(context, RELEASE_1_1));

  it('receives the answers and events that arrive while release 1.1.0 runs', async () => {
    const old = await releasedPackage(RELEASE_1_1);
    const clock = new FakeClock();
    const broker = new EmbeddedBroker({ clock });
    const store = workflow.memoryWorkflowStore();
    await store.open();
    const tokens: string[] = [];
    const addRuntime = async (release: typeof current) => {
      const logger = core.consoleLogger({ level: 'silent' });
      const runtime = await release.Runtime.start({ transport: embedded({ broker }), clock, handlers: [], logger });
      onTestFinished(async () => {
        await Promise.all([runtime.close(), clock.advanceBy(1_000)]);
      });
      return runtime;
    };
    const job = (release: typeof current) =>
      release.defineWorkflow({
        name: 'job',
        version: 1,
        input: z.null(),
        signals: {},
        triggers: [
          release.startOn('events', { id: () => 'unused', input: () => null }),
          ...(release === old ? [] : [release.resolveOn('events', { callback: 'paid', key: ({ key }) => key! })]),
        ],
        async run(flow) {
          if (release === old) return flow.sleep('old', minutes(1));
          const { token, result } = await flow.callback('approved');
          await flow.step('ask', () => tokens.push(token));
          const paid = (key: string) => flow.callback('paid', { key }).then((each) => each.result);
          return flow.all([result, paid('first'), paid('second')]);
        },
      });
    const addWorker = async (release: typeof current) => {
      const runtime = await addRuntime(release);
      await release.Workflows.start({
        runtime,
        store: release === current ? store : storeOfRelease(release, store),
        definitions: [job(release)],
      });
      return runtime;
    };
    const within = async <T>(work: Promise<T>) => (await Promise.all([work, clock.advanceBy(minutes(1))]))[0];
    const writer = await releasedPackage(RELEASE_1_9);
    const runtime = await addRuntime(writer);
    const contracts = [job(writer)];
    const client = await writer.WorkflowClient.connect({ runtime, store: storeOfRelease(writer, store), contracts });
    const publish = (key: string) => within(runtime.publisher(core.topic('events')).publish(key, { key }));
    const first = await addWorker(writer);
    await within(client.start('job', { id: 'a', input: null }));
    await within(first.drain());

    const rolledBack = await addWorker(old);
    await publish('first');
    await expect(within(client.resolve(tokens[0]!, 'yes'))).rejects.toMatchObject({ code: 'CALL_TIMED_OUT' });
    await within(rolledBack.drain());
    await addWorker(current);
    await publish('second');
    await clock.advanceBy(minutes(11));

    expect((await store.get(KEY))?.result).toEqual(['yes', 'first', 'second']);
    expect(await client.resolve(tokens[0]!, 'no')).toBe('repeated');
  });
});
