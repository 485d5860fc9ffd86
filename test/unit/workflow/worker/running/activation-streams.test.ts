// When the chunks of a step are stored, and which of them a later attempt or run copies.
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import type { ExtendedStep, RunningStep } from '../../../../../src/workflow.js';
import type { StreamItem } from '../../../../../src/workflow/events/stream-items.js';
import type { StepCommand } from '../../../../../src/workflow/execution/commands/step.js';
import { StepHeartbeats } from '../../../../../src/workflow/worker/commands/step-heartbeats.js';
import { ActivationStreams } from '../../../../../src/workflow/worker/running/activation-streams.js';
import { KeptChunks, type StreamLease } from '../../../../../src/workflow/worker/running/kept-chunks.js';
import { recordCheckpoints } from '../../../../../src/workflow/worker/running/stream-checkpoints.js';
import {
  CANCEL,
  KEY,
  activated,
  ignore,
  manualWorker,
  signal,
  withState,
  type ManualWorker,
} from '../../../../support/workflow/manual-worker.js';

const MIB = 2 ** 20;
const STREAMS = { options: { streams: { log: z.string() } } };
const WRITER = { id: 'a', start: 'start', run: 1, step: 0 };

const chunk = (value: string, source = '1/0'): StreamItem => ({ stream: 'log', source, value });
/** A text that gives `wrap(text)` this size in JSON. */
const filling = (bytes: number, wrap: (text: string) => unknown) => 'x'.repeat(bytes - JSON.stringify(wrap('')).length);

const stepContext = (): RunningStep => ({
  idempotencyKey: 'key',
  attempt: 1,
  signal: new AbortController().signal,
  progress: undefined,
  heartbeat: ignore,
});

/** The lease of run 2, whose stream has these batches. A page has one batch. */
function leaseWith(stored: readonly { readonly items: readonly StreamItem[]; readonly run?: number }[]) {
  const batches = stored.map((batch, seq) => ({ id: String(seq), seq, start: 'start', run: 1, ...batch }));
  const readPage = vi.fn(async (_: unknown, fromSeq: number) => {
    const page = batches.filter(({ seq }) => seq >= fromSeq).slice(0, 1);
    return { batches: page, isFull: page.length === 1 };
  });
  return { batches, readPage, key: KEY, record: { id: 'a', run: 2 }, records: { streams: { readPage } } };
}

describe('a running step', () => {
  const writing = () => activated((flow, work) => (flow.onSignal('note', ignore), work('write')), STREAMS);
  const storedBy = async ({ memory }: ManualWorker) =>
    (await memory.readStream(KEY, { fromSeq: 0, limit: 100, maxBytes: MIB }))
      .flatMap(({ items }) => items as StreamItem[])
      .map(({ value }) => value);

  it.each([
    [110, 150],
    [111, 111],
  ])('that has written at 10 ms and at %i ms has the second chunk stored at %i ms', async (writtenMs, storedMs) => {
    const worker = await writing();
    for (const ms of [10, writtenMs]) {
      await worker.advanceTo(ms).then(() => worker.step('write').write('log', String(ms)));
    }
    expect([await storedBy(worker), Math.min(...worker.clock.pendingTimers)]).toEqual([['10'], storedMs - writtenMs]);
    worker.calls.length = 0;

    await worker.advanceTo(storedMs);

    expect([await storedBy(worker), worker.calls]).toEqual([['10', String(writtenMs)], ['write']]);
  });

  it.each([
    [MIB - 1, false],
    [MIB, true],
  ])('with %i buffered bytes waits for the store: %s', async (bytes, waits) => {
    const worker = await writing();
    const step = worker.step('write');
    for (let count = 0; count < 7; count++) void step.write('log', filling(MIB / 8, chunk));

    const written = step.write('log', filling(bytes - (MIB / 8) * 7, chunk));

    expect((await Promise.race([written, Promise.resolve('pending')])) === 'pending').toBe(waits);
  });

  it('receives a cancellation that arrives while a batch of its chunks is due', async () => {
    const worker = await writing();
    const release = worker.holdWrites();
    await worker.send(signal('note'));
    await worker.step('write').write('log', 'text');
    await worker.send(CANCEL);

    await release();

    expect(worker.step('write').signal.aborted).toBe(true);
  });
});

/** The streams of an activation of run 2 that has two steps. They repeat the steps 0 and 1 of run 1. */
async function retried(pages: readonly (readonly StreamItem[])[] = [], earlier: object = {}) {
  const worker = await manualWorker((flow, work) => flow.all([work('first'), work('second')]), {
    ...STREAMS,
    record: { run: 2 },
  });
  const chunks = [0, 1].map((step) => ({ ...WRITER, stream: 'log', step, place: step, ...earlier }));
  const execution = withState(await worker.replay(), { origin: { chunks } });
  for (const command of execution.commands) command.place = command.at;
  const { record, heartbeats, writer, waker } = await worker.lease();
  const leased = { record, heartbeats, writer, waker, lease: leaseWith(pages.map((items) => ({ items }))) };
  const host = {
    isRunning: () => true,
    record: () => undefined,
    write: vi.fn(async () => undefined),
  };
  const streams = new ActivationStreams(execution, leased, worker.clock, host);
  return {
    streams,
    host,
    heartbeats,
    step: execution.commands[0] as StepCommand,
    values: () => (streams.collectFromSteps(), writer.pending.streamItems.map(({ value }) => value)),
    keep: (at: number) => streams.copyKeptChunks({ kind: 'completed', at, atMs: 0 }),
  };
}

it.each<[string, (run: Awaited<ReturnType<typeof retried>>) => unknown, string[]]>([
  ['it is running', ignore, ['text']],
  ['its activation has ended', ({ streams }) => streams.close(), []],
  ['its worker has abandoned it', ({ host }) => (host.isRunning = () => false), []],
  ['the next attempt has begun', ({ step }) => withState(step, { attempts: 2 }), []],
])('the chunk of an attempt is stored only while that attempt runs: %s', async (_, change, values) => {
  const run = await retried();
  const write = run.streams.withWrite(run.step, (context) => (context as ExtendedStep).write('log', 'text'), []);
  change(run);

  await write(stepContext());

  expect(run.values()).toEqual(values);
});

describe('a retry', () => {
  const pageOf = (bytes: number) => [chunk(filling(bytes, (text) => [chunk(text)]))];

  it.each([
    [2 * MIB - 1, 0],
    [2 * MIB, 1],
  ])("stores a step's copied chunks early only from 2 MiB on: it has copied %i bytes", async (bytes, count) => {
    const run = await retried([pageOf(bytes), [chunk('last')]]);

    await run.keep(0);

    expect([run.host.write.mock.calls.length, run.values().length]).toEqual([count, 2]);
  });

  it.each([
    [2 * MIB - 1, 0],
    [2 * MIB, 1],
  ])('stores the chunks of one step before it copies the next only from 2 MiB on: %i bytes', async (bytes, count) => {
    const run = await retried([pageOf(bytes), [chunk('last', '1/1')]]);

    await run.keep(0).then(() => run.keep(1));

    expect(run.host.write).toHaveBeenCalledTimes(count);
  });

  it('does not give a new step the chunks of the workflow code', async () => {
    const run = await retried([[chunk('of the code', '1/workflow')]], { step: undefined, place: undefined });
    run.step.place = undefined;

    await run.keep(0);

    expect(run.values()).toEqual([]);
  });

  it('copies nothing for a kept entry that belongs to no command', async () => {
    const run = await retried([[chunk('text')]]);

    await run.keep(-1);

    expect(run.values()).toEqual([]);
  });

  it.each([
    ['the progress of the earlier run', 'row 1', undefined, ['first']],
    ['no progress', undefined, undefined, []],
    ['progress of its own', 'row 1', 'row 5', []],
  ])(
    'copies the chunks up to the last heartbeat only for a step with %s',
    async (_, keptProgress, progress, values) => {
      const run = await retried([[chunk('first'), chunk('second')]], {
        checkpoint: { resetBy: 0, count: 1, isLatestIn: 0 },
      });
      run.heartbeats.set(run.step, { at: 0, atMs: 0, progress });

      await run.streams.returnToCheckpoint(withState(run.step, { keptProgress, attempts: 1 }));

      expect(run.values()).toEqual(values);
    },
  );
});

describe('the kept chunks of a step', () => {
  async function valuesOf(pages: AsyncIterable<readonly StreamItem[]>) {
    const values = [];
    for await (const page of pages) values.push(page.map(({ value }) => value));
    return values;
  }
  const read = (lease: StreamLease, ...call: Parameters<KeptChunks['read']>) =>
    valuesOf(new KeptChunks(lease).read(...call));

  it('begin at the last reset, even in the middle of a batch', async () => {
    const lease = leaseWith([
      { items: [chunk('old'), { stream: 'log', source: '1/0', isReset: true, attempt: 2 }, chunk('new')] },
    ]);

    expect(await read(lease, WRITER)).toEqual([['new']]);
  });

  it('end at the checkpoint, and each batch is read once', async () => {
    const lease = leaseWith([{ items: [chunk('first')] }, { items: [chunk('second')] }]);

    expect(await read(lease, WRITER, { resetBy: 0, count: 1 })).toEqual([['first']]);
    expect(lease.readPage.mock.calls.map(([, seq]) => seq)).toEqual([0, 1, 2]);
  });

  it('outlast the reset by a later retry', async () => {
    const lease = leaseWith([
      { items: [chunk('text')] },
      { run: 2, items: [{ stream: 'log', source: '1/0', isReset: true }] },
    ]);

    expect(await read(lease, WRITER)).toEqual([['text']]);
  });

  it('include those that this run has stored since the last read', async () => {
    const lease = leaseWith([{ run: 2, items: [chunk('first', '2/0')] }]);
    const kept = new KeptChunks(lease);
    const writer = { ...WRITER, run: 2 };
    await valuesOf(kept.read(writer));

    lease.batches.push({ id: '1', seq: 1, start: 'start', run: 2, items: [chunk('second', '2/0')] });

    expect(await valuesOf(kept.read(writer))).toEqual([['first'], ['second']]);
  });

  it('lack a batch that has left both the cache and the store, and do not get the next one twice', async () => {
    const lease = leaseWith(['x'.repeat(4 * MIB), 'second'].map((text) => ({ items: [chunk(text)] })));
    const kept = new KeptChunks(lease);
    await valuesOf(kept.read({ ...WRITER, step: 1 }));

    lease.batches.shift();

    expect(await valuesOf(kept.read(WRITER))).toEqual([[], ['second']]);
  });
});

describe('the checkpoint in a heartbeat', () => {
  const STEP = { at: 0, kind: 'step', name: 'write' } as StepCommand;

  function attempt() {
    const heartbeats = new StepHeartbeats();
    const state = { isAbandoned: false };
    const context = {
      ...stepContext(),
      heartbeat: (progress: unknown) => {
        if (!state.isAbandoned) heartbeats.set(STEP, { at: 0, atMs: 0, progress });
      },
    };
    const onChunk = recordCheckpoints(context, STEP, heartbeats, { resetBy: 0, count: 0 });
    expect(context.progress).toBeUndefined();
    return { state, context, onChunk, heartbeat: () => heartbeats.get(STEP) };
  }

  it('is absent before the first chunk', () => {
    const { context, heartbeat } = attempt();

    context.heartbeat('row 1');

    expect(heartbeat()).toStrictEqual({ at: 0, atMs: 0, progress: 'row 1' });
  });

  it('is not moved by an abandoned attempt', () => {
    const { state, context, onChunk, heartbeat } = attempt();
    onChunk();
    context.heartbeat('row 1');
    onChunk();
    state.isAbandoned = true;

    context.heartbeat('row 2');

    expect(heartbeat()).toMatchObject({ progress: 'row 1', checkpoint: { count: 1 } });
  });

  it('is not stored without a heartbeat', () => {
    const heartbeats = new StepHeartbeats();

    heartbeats.setCheckpoint(STEP, { resetBy: 0, count: 1 });

    expect(heartbeats.waitsWithHeartbeat).toEqual([]);
  });
});
