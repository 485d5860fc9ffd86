// The rules of docs/guides/workflows/workflow-streams.md, on one worker in virtual time.
import { defineHandler, seconds, topic } from 'pulsework';
import { replayHistory, testWorkflow } from 'pulsework/testing';
import { Workflow, defineWorkflow, stepResult, workflowContract, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { buildWorkflowSpans } from '../../../src/tools/operations/workflows/spans.js';
import { readEvents, shownChunks, valuesAndResets } from '../../support/workflow/stream-tools.js';

const contract = workflowContract({
  name: 'job',
  version: 1,
  input: z.null(),
  streams: {
    out: z.string(),
    rich: z.object({ at: z.date(), size: z.number().default(1) }),
    slow: z.string().refine(async () => true),
  },
});
type Run = (flow: ExtendedFlow<typeof contract>, sleep: (ms: number) => Promise<void>) => Promise<unknown>;

async function start(run: Run, options: Parameters<typeof testWorkflow>[1] = {}) {
  const sleep = (ms: number) => new Promise<void>((resolve) => test.clock.setTimer(ms, resolve));
  const job = defineWorkflow({ ...contract, run: (flow) => run(flow, sleep) });
  const test = await testWorkflow(job, options);
  onTestFinished(() => test.close());
  const handle = await test.start(job, { id: '1', input: null });
  const finish = async () => {
    await test.ended(job, '1');
    return readEvents(test.workflows.handle(job, '1').stream('out'));
  };
  return { test, job, handle, finish };
}

it('a reset withdraws the chunks of its own step, and not those of a parallel step with the same name', async () => {
  const { finish } = await start((flow) =>
    flow.map('part', ['a', 'b'], async (part, step) => {
      await step.write('out', `${part}${step.attempt}`);
      if (part === 'a' && step.attempt === 1) throw new Error('overloaded');
    }),
  );
  const events = await finish();
  expect(valuesAndResets(events)).toEqual(['a1', 'b1', 'reset', 'a2']);
  expect(shownChunks(events)).toEqual(['b1', 'a2']);
});

it('an attempt that writes nothing still resets, and only the streams that its step has written to', async () => {
  const { finish, handle } = await start(async (flow) => {
    for (const name of ['writes', 'silent']) {
      await flow.step(name, async (step) => {
        if (step.attempt > 1) return;
        if (name === 'writes') await step.write('out', 'partial');
        throw new Error('overloaded');
      });
    }
  });
  expect(valuesAndResets(await finish())).toEqual(['partial', 'reset']);
  expect(await readEvents(handle.stream('rich'))).toEqual([]);
});

it('an abandoned attempt cannot write between the chunks of the next one', async () => {
  const { finish } = await start((flow, sleep) =>
    flow.step(
      'generate',
      async ({ attempt, write }) => {
        for (let n = 0; n < (attempt === 1 ? 100 : 3); n++) {
          await write('out', `attempt ${attempt}`);
          await sleep(200);
        }
      },
      { timeoutMs: seconds(1) },
    ),
  );
  expect(shownChunks(await finish())).toEqual(['attempt 2', 'attempt 2', 'attempt 2']);
});

it("readers receive the schema's output with its dates, as it was at the time of the write", async () => {
  const { finish, handle } = await start((flow) =>
    flow.step('write', (step) => {
      const chunk = { at: new Date(5), secret: 'stripped' };
      void step.write('rich', chunk);
      chunk.at.setTime(6);
    }),
  );
  expect(await finish()).toEqual([]);
  expect(shownChunks(await readEvents(handle.stream('rich')))).toEqual([{ at: new Date(5), size: 1 }]);
});

const INVALID: [string, string, unknown, string][] = [
  [
    'an undeclared stream',
    'toString',
    'a',
    'does not declare the stream "toString"; declared streams: out, rich, slow',
  ],
  ['a chunk of the wrong type', 'out', 1, 'a chunk of stream "out" does not match the schema'],
  ['an oversized chunk', 'out', 'é'.repeat(140_000), 'larger than 256 KiB'],
  ['an asynchronous schema', 'slow', 'a', 'use a synchronous schema'],
];

it.each(INVALID)('%s fails the attempt of a step, and blocks workflow code', async (_, stream, chunk, message) => {
  const once = { redelivery: { maxDeliveries: 1 } };
  const inStep = await start((flow) => flow.step('write', (step) => step.write(stream, chunk), once));
  await expect(inStep.test.result(inStep.job, '1')).rejects.toThrow(message);
  const inCode = await start(async (flow) => flow.write(stream, chunk));
  await expect(inCode.test.result(inCode.job, '1')).rejects.toThrow(message);
  expect(await inCode.handle.describe()).toMatchObject({ status: 'blocked' });
});

it('flow.write inside a step blocks the workflow and names step.write', async () => {
  const { test, job } = await start((flow) => flow.step('write', () => flow.write('out', 'a')));
  await expect(test.result(job, '1')).rejects.toThrow('in a step, call step.write()');
});

it('the chunks of a blocked turn are written once, after the fix', async () => {
  const version = (hasBug: boolean) => async (flow: ExtendedFlow<typeof contract>) => {
    flow.write('out', 'before');
    await flow.step('work', () => 1);
    flow.write('out', 'after');
    if (hasBug) throw new TypeError('a bug');
  };
  const { test, finish } = await start(version(true));
  await test.restart(defineWorkflow({ ...contract, run: version(false) }));
  expect(valuesAndResets(await finish())).toEqual(['before', 'after']);
});

it('a step waits for the store once its buffer is full, and loses no chunk', async () => {
  let written = 0;
  const { test, finish } = await start((flow, sleep) =>
    flow.step('flood', async (step) => {
      await sleep(100);
      for (; written < 150; written++) await step.write('out', String(written).padEnd(50_000));
    }),
  );
  const reconnect = test.isolateStore();
  await test.advanceBy(seconds(2));
  expect(written).toBeLessThan(45);
  reconnect();
  expect(valuesAndResets(await finish()).map(Number)).toEqual(Array.from({ length: 150 }, (_, n) => n));
});

it('a reader pages through a stream of many batches', async () => {
  const { finish } = await start((flow, sleep) =>
    flow.step('tick', async (step) => {
      for (let n = 0; n < 250; n++) await step.write('out', String(n)).then(() => sleep(60));
    }),
  );
  expect(valuesAndResets(await finish()).map(Number)).toEqual(Array.from({ length: 250 }, (_, n) => n));
});

it('a cancellation reaches a step that writes without pause', async () => {
  const { test, job } = await start((flow, sleep) =>
    flow.step('endless', async ({ signal, write }) => {
      while (!signal.aborted) await write('out', 'a').then(() => sleep(10));
      signal.throwIfAborted();
    }),
  );
  await test.advanceBy(500);
  await test.cancel(job, '1');
  await test.advanceBy(100);
  expect(await test.describe(job, '1')).toMatchObject({ status: 'cancelled' });
});

it('a waiting reader ends on its signal or on return(), and fails when its runtime closes', async () => {
  const { test, handle } = await start((flow) => flow.signal('never'));
  const controller = new AbortController();
  const returned = handle.stream('out');
  const reads = [readEvents(handle.stream('out', { signal: controller.signal })), readEvents(returned)];
  const closed = readEvents(handle.stream('out')).catch((error: unknown) => error);
  await test.settled();
  controller.abort();
  await returned.return?.();
  expect(await Promise.all(reads)).toEqual([[], []]);
  await test.close();
  expect(await closed).toMatchObject({ code: 'ALREADY_CLOSED' });
});

it('the test kit advances its clock for a reader that would otherwise wait for ever', async () => {
  const { handle } = await start(async (flow) => {
    await flow.sleep('wait', seconds(5));
    flow.write('out', 'late');
  });
  expect(valuesAndResets(await readEvents(handle.stream('out')))).toEqual(['late']);
});

it('stream() rejects an undeclared name and a malformed cursor at once', async () => {
  const { test, handle } = await start(async () => undefined);
  expect(() => test.workflows.handle('job', '1').stream('typo')).toThrow('does not declare the stream "typo"');
  expect(() => handle.stream('out', { after: 'nonsense' })).toThrow('"after" must be the cursor of a stream event');
});

it('the handler of a remote step reports progress through signals', async () => {
  const requests = topic('render', { payload: z.null() });
  const renderer = defineHandler({
    name: 'renderer',
    source: requests,
    subscription: 'renderer',
    async handle(delivery) {
      await started.test.workflows.signal('job', '1', 'progress', 'half');
      return stepResult(delivery, 'done');
    },
  });
  const started: Awaited<ReturnType<typeof start>> = await start(
    async (flow) => {
      flow.onSignal('progress', (chunk) => flow.write('out', String(chunk)));
      await flow.sleep('first', seconds(1));
      flow.write('out', String(await flow.step('render', { topic: requests, input: null })));
    },
    { handlers: [renderer] },
  );
  expect(valuesAndResets(await started.finish())).toEqual(['half', 'done']);
});

it('a decorated class streams, and its history names the writers but holds no chunk', async () => {
  @Workflow(contract.name, contract)
  class Job {
    async run(flow: ExtendedFlow<typeof contract>) {
      flow.write('out', 'secret 1');
      await flow.step('generate', (step) => step.write('out', 'secret 2'));
    }
  }
  await using test = await testWorkflow(Job);
  const handle = await test.start(Job, { id: '1', input: null });
  const history = await test.history(Job, '1');

  expect(valuesAndResets(await readEvents(handle.stream('out')))).toEqual(['secret 1', 'secret 2']);
  expect(JSON.stringify(history)).not.toContain('secret');
  expect(await handle.timeline()).toMatch(/"out" +written by the workflow\n.*"out" +written by step "generate"\n/s);
  expect(buildWorkflowSpans(history).map(({ name }) => name)).toContain('generate wrote to stream out');
  await replayHistory(Job, history);
});
