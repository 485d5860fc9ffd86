// Ten times the work may read and hold at most 15 times the bytes. Calls go to three workers and a client at random.
import { hours, minutes, poison, retryAfter, seconds } from 'pulsework';
import { memoryOutbox, testFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow, type WorkflowClient } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { scattered } from '../../support/seeded.js';
import { meterBytes } from '../../support/workflow/byte-meter.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { readEvents, shownChunks } from '../../support/workflow/stream-tools.js';

const SIZE = 20;
/** Large enough that the caches take part at both sizes. */
const TEXT = 'x'.repeat(4_000);
const contract = {
  name: 'job',
  version: 1,
  input: z.null(),
  idReuse: 'after-end',
  signals: { row: z.string(), stop: z.null() },
  updates: { add: { input: z.string(), result: z.null() } },
  streams: { log: z.string() },
} as const;
type Flow = ExtendedFlow<typeof contract>;

interface World {
  readonly items: readonly number[];
  /** What the steps have passed to the outside. */
  readonly sent: string[];
  readonly api: () => WorkflowClient;
}

interface Feature {
  run(flow: Flow, world: World): Promise<unknown>;
  /** Called for each item while the workflow runs. */
  call?(world: World, item: number): Promise<unknown>;
  finish?(world: World): Promise<unknown>;
}

const repeat =
  (act: Feature['run']): Feature['run'] =>
  async (flow, world) => {
    for (let left = world.items.length; left > 0; left--) await act(flow, world);
  };
const sendRow = ({ api }: World) => api().signal('job', 'a', 'row', TEXT);
const stop = ({ api }: World) => api().signal('job', 'a', 'stop', null);
const collectAll: Feature['run'] = (flow, { items }) =>
  flow.collect('row', { maxItems: items.length }).then(() => null);
const effects = memoryOutbox().effects();

async function writeAndFailOnce(flow: Flow, { items, sent }: World) {
  await flow.map('build', items, (_, step) => step.write('log', TEXT).then(() => TEXT));
  await flow.step('upload', () => (sent.push('upload') === 1 ? poison('away') : null));
}

async function readLog({ api, items }: World, id = 'a') {
  expect(shownChunks(await readEvents(api().handle('job', id).stream('log')))).toHaveLength(items.length);
}

const FEATURES: Readonly<Record<string, Feature>> = {
  'steps and sleeps': {
    run: repeat((flow) => flow.step('work', () => TEXT).then(() => flow.sleep('rest', seconds(10)))),
  },
  'transactional steps': { run: repeat((flow) => flow.step('work', () => TEXT, { effects })) },
  'scopes and compensations': {
    run: repeat((flow) =>
      flow
        .scope('try', () => flow.step('work', () => TEXT, { compensate: () => null }).then(() => flow.signal('stop')), {
          timeoutMs: 10,
        })
        .catch(() => null),
    ),
  },
  publishes: { run: repeat((flow) => flow.publish('rows', TEXT)) },
  children: { run: repeat((flow) => flow.child('part', null)) },
  'children behind a limit': { run: (flow, { items }) => flow.all(items.map(() => flow.child('limited', null))) },
  'a map with backoffs': {
    run: (flow, { items }) =>
      flow.map('send', items, (n, { attempt }) => (attempt === 1 ? retryAfter(seconds(1 + (n % 7)), 'busy') : TEXT)),
  },
  signals: { run: repeat((flow) => flow.signal('row')), call: sendRow },
  'signal handlers and queries': {
    run(flow) {
      flow.onSignal('row', () => undefined);
      flow.query('state', () => 1);
      return flow.signal('stop');
    },
    call: (world, n) => sendRow(world).then(() => n % 5 === 0 && world.api().handle('job', 'a').query('state')),
    finish: stop,
  },
  updates: {
    run: (flow) => (flow.onUpdate('add', () => null), flow.signal('stop')),
    call: ({ api }) => api().handle('job', 'a').update('add', TEXT),
    finish: stop,
  },
  callbacks: {
    run: repeat(async (flow, { sent }) => {
      const { token, result } = await flow.callback('approval', { payload: z.string(), timeoutMs: hours(1) });
      await flow.step('ask', () => sent.push(token));
      await result;
    }),
    call: ({ api, sent }, n) => api().resolve(sent[n]!, TEXT),
  },
  'a batch': { run: collectAll, call: sendRow },
  'a batch of signals with starts and ids': {
    run: collectAll,
    call: ({ api }, n) =>
      api().signalWithStart('job', { id: 'a', input: null, signal: 'row', payload: TEXT, eventId: `row-${n}` }),
  },
  'a backlog that outlasts continueAsNew': {
    async run(flow, { items }) {
      if (flow.run === 1) await flow.signal('stop');
      await flow.collect('row', { maxItems: 2 });
      return flow.run < items.length / 2 ? flow.continueAsNew(null) : null;
    },
    call: sendRow,
    finish: stop,
  },
  'signals for a paused run': {
    run: repeat((flow) => flow.signal('row')),
    call: async (world, n) => (n === 0 && (await world.api().pause('job', 'a')), sendRow(world)),
    finish: ({ api }) => api().unpause('job', 'a'),
  },
  'a stream with heartbeats': {
    run: (flow, { items }) =>
      flow.step('copy', async (step) => {
        for (const n of items.slice(Number(step.progress ?? 0))) {
          await step.write('log', TEXT);
          if (n === items.length / 2 && step.attempt === 1) throw new Error('away');
          step.heartbeat(n + 1);
        }
      }),
    finish: readLog,
  },
  'a fork and a retry with a stream': {
    run: writeAndFailOnce,
    async finish(world) {
      const handle = world.api().handle('job', 'a');
      await expect(handle.result()).rejects.toThrow('away');
      await handle.fork({ id: 'b' });
      await readLog(world, 'b');
      await handle.retry({ from: 0 });
      await readLog(world);
    },
  },
};

async function measure(feature: Feature, size: number) {
  const meter = meterBytes(memoryWorkflowStore());
  const job = defineWorkflow({ ...contract, run: (flow) => feature.run(flow, world) });
  const part = define('part', async () => TEXT);
  const limited = defineWorkflow({
    name: 'limited',
    version: 1,
    input: z.null(),
    limits: { concurrency: 5 },
    run: (flow) => flow.sleep('work', 100).then(() => TEXT),
  });
  const fleet = await testFleet({ ...running(job, part, limited), status: false }, { workflowStore: meter.store });
  const callers = [...fleet.workers.map(({ workflows }) => workflows), await fleet.connectClient([job])];
  const random = scattered(1);
  const world: World = {
    items: Array.from({ length: size }, (_, n) => n),
    sent: [],
    api: () => callers[Math.floor(random() * callers.length)]!,
  };
  try {
    const handle = await fleet.workflows.start(job, { id: 'a', input: null });
    for (const item of world.items) await fleet.advanceBy(20).then(() => feature.call?.(world, item));
    await feature.finish?.(world);
    await handle.result({ timeoutMs: minutes(60) });
    return meter.stop();
  } finally {
    await fleet.close();
  }
}

it.for(Object.entries(FEATURES))('the bytes of %s grow in proportion', async ([, feature], { annotate }) => {
  const small = await measure(feature, SIZE);
  const large = await measure(feature, 10 * SIZE);
  const read = large.read / small.read;
  const held = large.held / small.held;
  await annotate(`read ${read.toFixed(1)}x (${large.read} bytes), held ${held.toFixed(1)}x (${large.held} bytes)`);
  expect(Math.max(read, held)).toBeLessThanOrEqual(15);
});
