// `flow.collect`: when a batch is complete, and what becomes of the signals that a run has not read.
import { minutes, seconds } from 'pulsework';
import { replayHistory, testWorkflow } from 'pulsework/testing';
import { defineWorkflow, workflowTimeline, type ExtendedFlow, type WorkflowOptions } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';

/** Records a batch in a step that takes 10 s. */
type Work = (batch: unknown) => Promise<unknown>;

async function started(
  run: (flow: ExtendedFlow, work: Work) => Promise<unknown>,
  options: Pick<WorkflowOptions, 'idReuse' | 'signals'> = {},
) {
  const batches: unknown[] = [];
  const pause = () => new Promise<void>((resolve) => void test.clock.setTimer(seconds(10), resolve));
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.null(),
    ...options,
    run: (flow) => run(flow as ExtendedFlow, (batch) => flow.step('work', () => (batches.push(batch), pause()))),
  });
  const warnings: string[] = [];
  const ignore = () => undefined;
  const logger = { debug: ignore, info: ignore, warn: (text: string) => void warnings.push(text), error: ignore };
  const test = await testWorkflow(job, { logger });
  onTestFinished(() => test.close());
  await test.start(job, { id: 'a', input: null });
  const send = async (payloads: unknown[], gapMs = 0) => {
    for (const payload of payloads) await test.signal('job', 'a', 'item', payload).then(() => test.advanceBy(gapMs));
  };
  return { test, job, batches, warnings, send, result: () => test.result('job', 'a') };
}

const QUIET = { quietMs: seconds(5) };
const once = async (flow: ExtendedFlow, work: Work) => work(await flow.collect('item', QUIET));

describe('a batch', () => {
  it.each([
    [{ quietMs: seconds(5) }, [[1, 2, 3, 4, 5]], 21],
    [
      { quietMs: seconds(5), maxWaitMs: seconds(10) },
      [
        [1, 2, 3],
        [4, 5],
      ],
      10,
    ],
    [
      { maxItems: 2 },
      [
        [1, 2],
        [3, 4],
      ],
      4,
    ],
  ])('with %j is complete at the first limit', async (options, expected, firstAtSeconds) => {
    const times: number[] = [];
    const { test, batches, send } = await started(async (flow, work) => {
      for (;;) {
        const batch = await flow.collect('item', options);
        const nowMs = flow.now();
        await flow.step('time', () => times.push(nowMs));
        await work(batch);
      }
    });
    await test.advanceBy(minutes(1));
    const startMs = test.clock.now();
    await send([1, 2, 3, 4, 5], seconds(4));
    await test.advanceBy(minutes(1));
    expect([batches, times[0]]).toEqual([expected, startMs + seconds(firstAtSeconds)]);
  });

  it('holds the output of the schema, also in a replay', async () => {
    class Money {
      constructor(readonly cents: number) {}
    }
    const item = z.union([z.undefined(), z.date(), z.number().transform((cents) => new Money(cents))]);
    const { test, job, batches, send, result } = await started(once, { signals: { item } });
    await send([undefined, new Date(5), 7]);
    await result();
    expect(batches).toStrictEqual([[undefined, new Date(5), new Money(7)]]);
    const history = await test.history('job', 'a');
    await replayHistory(job, history);
    expect(workflowTimeline(history)).toMatch(/signal "item" +batch of 3 collected/);
  });

  it.each(['flow.race', 'Promise.race'])(
    'a collect call that loses %s leaves its signals to the next call',
    async (kind) => {
      const { batches, send, result } = await started(async (flow, work) => {
        const entries = { batch: flow.collect('item', QUIET), tick: flow.sleep('tick', seconds(2)) };
        await (kind === 'flow.race' ? flow.race(entries) : Promise.race(Object.values(entries)));
        await flow.sleep('pause', minutes(1));
        await once(flow, work);
      });
      await send([1, 2], seconds(3));
      await result();
      expect(batches).toEqual([[1, 2]]);
    },
  );

  it('stays the same in a retry, which still ignores a repeat of its signals', async () => {
    const { test, batches, result } = await started(async (flow, work) => {
      const batch = await flow.collect('item', QUIET);
      if (flow.run === 1) throw flow.failure('once');
      await work(batch);
    });
    await test.signal('job', 'a', 'item', 1, { eventId: 'e' });
    await expect(result()).rejects.toThrow('once');
    await test.retry('job', 'a');
    await test.signal('job', 'a', 'item', 1, { eventId: 'e' });
    await result();
    expect(batches).toEqual([[1]]);
  });

  it('lets the handle of each start that it holds read the result', async () => {
    const { test } = await started((flow) => flow.collect('item', QUIET), { idReuse: 'after-end' });
    const send = (payload: number) => test.signalWithStart('job', { id: 'a', input: null, signal: 'item', payload });
    const handles = [await send(1), await send(2)];
    await test.advanceBy(minutes(1));
    for (const handle of handles) expect(await handle.result()).toEqual([1, 2]);
  });

  it.each([{}, { quietMs: -1 }, { maxItems: 0 }, { timeoutMs: 1 }])(
    'a collect call with %j blocks the workflow',
    async (options) => {
      const { result } = await started((flow) => flow.collect('item', options));
      await expect(result()).rejects.toThrow('invalid flow call');
    },
  );
});

describe('a signal that arrives during the last step', () => {
  const afterSetup = (flow: ExtendedFlow, work: Work) => flow.step('setup', () => 1).then(() => once(flow, work));

  it.each([
    ['returns', once, undefined],
    [
      'continues as new',
      (flow: ExtendedFlow, work: Work) => once(flow, work).then(() => flow.continueAsNew(null)),
      undefined,
    ],
    ['returns and can reuse its id', afterSetup, 'after-end'],
  ] as const)('is collected in order if the workflow %s', async (_, run, idReuse) => {
    const { test, batches, warnings, send } = await started(run, { idReuse });
    await send([1], seconds(6));
    await test.signalWithStart('job', { id: 'a', input: null, signal: 'item', payload: 2 });
    await send([3, 4]);
    await test.advanceBy(minutes(1));
    expect([batches, warnings]).toEqual([[[1], [2, 3, 4]], []]);
  });

  it('passes only the collected signals on to the next run', async () => {
    const run = async (flow: ExtendedFlow, work: Work) => {
      const other = await flow.signal('other', { timeoutMs: 1 });
      return work([other, await flow.collect('item', QUIET)]);
    };
    const { test, batches, send } = await started(run, { idReuse: 'after-end' });
    await send([1], seconds(6));
    await test.signal('job', 'a', 'other', 'for the first run');
    await test.signalWithStart('job', { id: 'a', input: null, signal: 'item', payload: 2 });
    await test.advanceBy(minutes(1));
    expect(batches).toEqual([
      [undefined, [1]],
      [undefined, [2]],
    ]);
  });

  it('is collected if an idle timer has ended the loop', async () => {
    const { test, batches, send, result } = await started(async (flow, work) => {
      for (;;) {
        const next = await flow.race({ batch: flow.collect('item', QUIET), idle: flow.sleep('idle', minutes(1)) });
        if (next.winner === 'idle') return;
        await work(next.value);
      }
    });
    await send([1], seconds(15));
    await test.advanceBy(seconds(58));
    await send([2]);
    await result();
    expect(batches).toEqual([[1], [2]]);
  });

  it.each([undefined, 'after-end'] as const)(
    'repeats no earlier work without a start, and warns (idReuse: %s)',
    async (idReuse) => {
      const { test, warnings, send, result } = await started(afterSetup, { idReuse });
      await send([1, 2], seconds(6));
      await result();
      await test.advanceBy(minutes(1));
      expect(test.steps).toEqual(['setup', 'work']);
      expect(warnings).toContainEqual(expect.stringContaining("set idReuse: 'after-end'"));
    },
  );
});
