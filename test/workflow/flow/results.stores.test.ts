// Ordinary workflow code gives the right result on every store.
import { once } from 'node:events';
import { poison } from 'pulsework';
import { Workflow, defineWorkflow, type ExtendedFlow, type RunningStep } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { eventually, onEveryStore, type Fleet } from '../../support/workflow/every-store.js';

type Method = (flow: ExtendedFlow, input: unknown) => Promise<unknown>;

const CANCELLED = { code: 'WORKFLOW_CANCELLED' };
const define = (run: Method, name = 'job') =>
  defineWorkflow({ name, version: 1, input: z.unknown(), patches: { current: ['x'] }, run });
const aborted = async ({ signal }: RunningStep) => signal.aborted || once(signal, 'abort');

async function start(fleet: Fleet, run: Method, options: Parameters<Fleet['worker']>[1] = {}, input: unknown = null) {
  const worker = await fleet.worker([define(run), define((_, given) => Promise.resolve(given), 'echo')], options);
  return { ...worker, job: await worker.workflows.start('job', { id: '1', input }) };
}

onEveryStore('changing a received value does not change the journal', async (fleet) => {
  const run: Method = async (flow, input) => {
    const values = [
      input,
      await flow.step('load', () => ({ total: 100 })),
      await flow.child('echo', input),
      await flow.signal('bill'),
    ];
    const totals = (values as { total: number }[]).map((value) => (value.total += 20));
    await flow.signal('go');
    return totals;
  };
  const { job } = await start(fleet, run, {}, { total: 100 });
  await job.signal('bill', { total: 100 });
  await fleet.waitsFor(job, 'go');
  await job.signal('go');

  expect(await job.result()).toEqual([120, 120, 120, 120]);
  const { journal } = await job.history();
  expect(JSON.stringify(journal)).not.toContain('"total":120');
});

onEveryStore(
  'Date, Map, Set, bigint and bytes round-trip through inputs, steps, signals and results',
  async (fleet) => {
    const rich = {
      prices: new Map([[new Date(5), new Set([2n ** 70n])]]),
      bytes: [Buffer.from('a'), new Uint8Array([0, 255])],
      lookalike: { $pulsework: 'bigint', value: '1' },
    };
    const run: Method = async (flow, input) =>
      flow.run === 1
        ? flow.continueAsNew(input)
        : [input, await flow.step('load', () => rich), await flow.child('echo', rich), await flow.signal('go')];
    const { job } = await start(fleet, run, {}, rich);
    await fleet.waitsFor(job, 'go');
    await job.signal('go', rich);

    expect(await job.result()).toStrictEqual([rich, rich, rich, rich]);
  },
);

onEveryStore('a result that cannot be stored blocks the workflow until the step is corrected', async (fleet) => {
  const keys: string[] = [];
  const returning =
    (result: unknown): Method =>
    (flow) =>
      flow.step('charge', ({ idempotencyKey }) => (keys.push(idempotencyKey), result));
  const { job, runtime } = await start(fleet, returning({ refund: () => 1 }));
  await eventually(() => job.describe()).toMatchObject({ status: 'blocked' });
  expect((await job.describe())?.error?.message).toContain('.refund is a function');
  await runtime.drain();

  expect(await (await start(fleet, returning('paid'))).job.result()).toBe('paid');
  expect(new Set(keys).size).toBe(1);
});

onEveryStore(
  'a step that succeeds after its last timeout is compensated before the workflow sees the failure',
  async (fleet) => {
    const log: string[] = [];
    const { job } = await start(fleet, async (flow) => {
      const options = {
        timeoutMs: 20,
        redelivery: { maxDeliveries: 1 },
        onExhausted: 'fail',
        compensate: (id: number) => log.push(`refund ${id}`),
      } as const;
      await flow
        .step('charge', (context) => aborted(context).then(() => 7), options)
        .catch(() => flow.step('invoice', () => log.push('invoice')));
    });
    await job.result();

    expect(log).toEqual(['refund 7', 'invoice']);
  },
);

onEveryStore('a cancellation during the last step before continueAsNew ends the workflow', async (fleet) => {
  const log: string[] = [];
  const { job } = await start(fleet, async (flow) => {
    await flow.step('bill', (context) => (log.push('bill'), aborted(context).then(() => 1)), {
      onCancel: 'stop',
      compensate: () => log.push('refund'),
    });
    return flow.continueAsNew(null);
  });
  await eventually(() => log).toEqual(['bill']);
  await job.cancel();

  await expect(job.result()).rejects.toMatchObject(CANCELLED);
  expect(log).toEqual(['bill', 'refund']);
});

for (const [title, onCancel, throws, expected] of [
  ['that throws is not run again', 'stop', true, ['send']],
  ['that returns its progress is compensated', 'stop', false, ['send', 'recall 10']],
] as const) {
  onEveryStore(`a cancelled step with onCancel: stop ${title}`, async (fleet) => {
    const log: string[] = [];
    const send = async (context: RunningStep): Promise<number> => {
      log.push('send');
      await aborted(context);
      if (throws) context.signal.throwIfAborted();
      return 10;
    };
    const { job } = await start(fleet, (flow) =>
      flow.step('send', send, { onCancel, compensate: (sent) => log.push(`recall ${sent}`) }),
    );
    await eventually(() => log).toEqual(['send']);
    await job.cancel();

    await expect(job.result()).rejects.toMatchObject(CANCELLED);
    expect(log).toEqual(expected);
  });
}

onEveryStore('a wait that lost a race leaves the signal to the next wait', async (fleet) => {
  const { job } = await start(fleet, async (flow) => {
    const approve = async () => String(await flow.signal('ok'));
    await flow.race({ ok: flow.signal('ok').then(String), late: flow.sleep('remind', 1) });
    await flow.race({ ok: approve(), late: flow.sleep('remind', 1) });
    await Promise.race([flow.signal('ok'), flow.sleep('remind', 1)]);
    await flow.signal('go');
    return flow.signal('ok');
  });
  await fleet.waitsFor(job, 'go');
  await job.signal('ok', 'approved');
  await job.signal('go');

  expect(await job.result()).toBe('approved');
});

onEveryStore('each workflow execution has its own instance of the workflow class', async (fleet) => {
  class Greeting {
    readonly names: string[] = [];

    async run(flow: ExtendedFlow, name: string): Promise<string[]> {
      this.names.push(name);
      await flow.sleep('wait', 20);
      return this.names;
    }
  }
  Workflow('greeting', { version: 1, input: z.string() })(Greeting);
  const { workflows } = await fleet.worker([Greeting]);
  const results = ['ann', 'bob'].map(async (id) => (await workflows.start(Greeting, { id, input: id })).result());

  expect(await Promise.all(results)).toEqual([['ann'], ['bob']]);
});

onEveryStore('flow.patched() returns the same value throughout a run', async (fleet) => {
  const old = await start(fleet, (flow) => flow.signal('go'));
  await fleet.waitsFor(old.job, 'go');
  await old.runtime.drain();
  const { job, workflows } = await start(fleet, async (flow) => [
    flow.patched('x'),
    await flow.signal('go'),
    flow.patched('x'),
  ]);
  const fresh = await workflows.start('job', { id: '2', input: null });
  for (const handle of [job, fresh]) await handle.signal('go', 0);

  expect(await job.result()).toEqual([false, 0, false]);
  expect(await fresh.result()).toEqual([true, 0, true]);
});

onEveryStore('an id that is reused after retention gets new idempotency keys', async (fleet) => {
  const { job, store, workflows } = await start(fleet, (flow) =>
    flow.step('charge', ({ idempotencyKey }) => idempotencyKey),
  );
  const first = await job.result();
  await eventually(() => store.purge({ nowMs: Date.now(), endedBeforeMs: Date.now() + 60_000, limit: 1 })).toBe(1);

  expect(await (await workflows.start('job', { id: '1', input: null })).result()).not.toBe(first);
});

// Vitest fails the run if a rejection reaches the process.
onEveryStore('a step may fail inside an async function that is awaited later', async (fleet) => {
  const { job } = await start(fleet, async (flow) => {
    const hotel = (async () => String(await flow.step('hotel', () => poison('no rooms'))))();
    await flow.sleep('flight', 50);
    return hotel.catch(() => 'no trip');
  });

  expect(await job.result()).toBe('no trip');
});

onEveryStore('a step error keeps its fields and cause, redacted and truncated', async (fleet) => {
  const fields = {
    status: 402,
    body: { token: 'secret' },
    retry: () => 1,
    huge: Array.from({ length: 9_000 }, () => 1),
  };
  const error = Object.assign(new Error(`secret ${'x'.repeat(100_000)}`, { cause: new Error('root secret') }), fields);
  const run: Method = (flow) =>
    flow
      .step('pay', () => poison(error))
      .catch((failure: unknown) => {
        const cause = (failure as Error).cause as Error;
        return [Object.entries(cause), Buffer.byteLength(cause.message) <= 2_048, (cause.cause as Error).message];
      });
  const { job } = await start(fleet, run, { redact: [/secret/] });

  expect(await job.result()).toEqual([
    Object.entries({ status: 402, body: { token: '[redacted]' } }),
    true,
    'root [redacted]',
  ]);
  expect(JSON.stringify(await job.history())).not.toContain('secret');
});

onEveryStore('a workflow can return flow.all of steps without results', async (fleet) => {
  const { job } = await start(fleet, (flow) =>
    flow.all([flow.step('a', () => undefined), flow.step('b', () => undefined)]),
  );

  expect(await job.result()).toStrictEqual([undefined, undefined]);
});
