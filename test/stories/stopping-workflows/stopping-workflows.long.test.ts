// The recipes of docs/guides/workflows/sagas.md on three workers, and each way in which work stops.
import { days, defineHandler, hours, minutes, seconds, success, topic } from 'pulsework';
import type { FleetProcess, TestFleet } from 'pulsework/testing';
import {
  defineWorkflow,
  memoryWorkflowStore,
  stepResult,
  workflowEvents,
  type ExtendedFlow,
  type WorkflowOptions,
} from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { performAction } from '../../../src/tools/operations/workflows/actions.js';
import { running, startFleet } from '../support/story.js';

type Options = Pick<WorkflowOptions, 'timeoutMs' | 'graceMs' | 'idReuse' | 'limits'>;

const define = (run: (flow: ExtendedFlow, input: unknown) => Promise<unknown>, options: Options = {}, name = 'job') =>
  defineWorkflow({ name, version: 1, input: z.unknown(), run, ...options });
const stateOf = (fleet: TestFleet, id = 'a') => fleet.workflows.describe('job', id);
const logged = (fleet: TestFleet, text: string) => fleet.logs.filter(({ message }) => message.includes(text));

async function startJob(run: (flow: ExtendedFlow, process: FleetProcess) => Promise<unknown>, options?: Options) {
  const fleet = await startFleet((process) => running(define((flow) => run(flow, process), options)));
  await fleet.workflows.start('job', { id: 'a', input: null });
  await fleet.advanceBy(seconds(1));
  return fleet;
}

/** Stores each run as if it had started in journal format 4, as those of release 1.1 did. */
function storeInFormat4() {
  const store = memoryWorkflowStore();
  const write = store.write.bind(store);
  store.write = (key, change) => {
    const entries = change.entries.map((entry) =>
      'format' in entry && entry.format === 7 ? { ...entry, format: 4 } : entry,
    );
    return write(key, { ...change, entries });
  };
  return store;
}

describe.each(['heeds', 'ignores'] as const)('work that %s its signal', (manner) => {
  const requests = topic<null>('requests');
  const STOPS = {
    async shutdown(fleet: TestFleet) {
      for (const worker of fleet.workers) {
        await worker.stop({ deadlineMs: seconds(1) });
        await worker.restart();
      }
    },
    timeout: (fleet: TestFleet) => fleet.advanceBy(seconds(1)),
    cancellation: (fleet: TestFleet) => fleet.workflows.cancel('job', 'a'),
    termination: (fleet: TestFleet) => fleet.workflows.terminate('job', 'a'),
    async 'lost lease'(fleet: TestFleet) {
      const reconnect = fleet.isolateDatabase();
      await fleet.advanceBy(minutes(1));
      reconnect();
    },
  };
  type Kind = 'local step' | 'remote step and its handler' | 'child' | 'wait' | 'compensation';

  /** Stops a job that books 100 seats, when it has booked about ten. */
  async function book(kind: Kind, reason: keyof typeof STOPS, options: { readonly onCancel?: 'stop' } = {}) {
    const worked: number[] = [];
    const released: unknown[] = [];
    const fleet = await startFleet((process) => {
      async function work(context: { readonly signal: AbortSignal }) {
        const signal = manner === 'heeds' ? context.signal : undefined;
        let seats = 0;
        for (; seats < 100 && signal?.aborted !== true; seats++) {
          await process.sleep(seconds(1), signal).catch(() => undefined);
        }
        worked.push(seats);
        return seats;
      }
      const undo = { compensate: (seats: unknown) => void released.push(seats) };
      const runs: Record<Kind, (flow: ExtendedFlow) => Promise<unknown>> = {
        'local step': (flow) => flow.step('book', work, { ...undo, ...options }),
        'remote step and its handler': (flow) =>
          flow.step('book', { topic: requests, input: null }, { ...undo, ...options }),
        child: (flow) => flow.child('booking', null, undo),
        wait: (flow) => flow.sleep('book', seconds(100)).then(() => 100),
        async compensation(flow) {
          await flow.step('book', () => 100, { compensate: (_seats, context) => work(context) });
          throw flow.failure('sold out');
        },
      };
      const job = define(runs[kind], reason === 'timeout' ? { timeoutMs: 10_600 } : {});
      const handler = defineHandler({
        name: 'seats',
        subscription: 'seats',
        source: requests,
        publishes: [workflowEvents('job')],
        handle: async (delivery) => stepResult(delivery, await work(delivery)),
      });
      return { ...running(job, define(runs['local step'], {}, 'booking')), handlers: [handler] };
    });
    await fleet.workflows.start('job', { id: 'a', input: null });
    await fleet.advanceBy(10_500);
    await STOPS[reason](fleet);
    await fleet.advanceBy(minutes(10));
    return { ...(await stateOf(fleet)), worked, released };
  }

  const untilAbort = manner === 'heeds' ? 11 : 100;

  describe.each<[Kind, number[], number[]]>([
    ['local step', [untilAbort], [untilAbort]],
    ['remote step and its handler', [100], [100]],
    ['child', [untilAbort], [100]],
    ['wait', [], []],
  ])('in a %s', (kind, whenCancelled, whenTerminated) => {
    it.each(['shutdown', 'lost lease'] as const)('ends with the whole result after a %s', async (reason) => {
      expect(await book(kind, reason)).toMatchObject({ status: 'completed', result: 100, released: [] });
    });

    it.each(['cancellation', 'timeout'] as const)('is finished and then compensated after a %s', async (reason) => {
      const { status, worked, released } = await book(kind, reason);

      const whole = kind === 'wait' ? [] : [100];
      expect([status, worked.slice(-1), released]).toEqual(['cancelled', whole, whole]);
    });

    it.each(['cancellation', 'timeout'] as const)(
      "is compensated as far as it got after a %s, with onCancel: 'stop'",
      async (reason) => {
        expect(await book(kind, reason, { onCancel: 'stop' })).toMatchObject({
          status: 'cancelled',
          worked: whenCancelled,
          released: whenCancelled,
        });
      },
    );

    it('is neither repeated nor compensated after a termination', async () => {
      expect(await book(kind, 'termination')).toMatchObject({
        status: 'terminated',
        worked: whenTerminated,
        released: [],
      });
    });
  });

  it.each(['shutdown', 'lost lease', 'cancellation', 'timeout'] as const)(
    'finishes a compensation after a %s',
    async (reason) => {
      const { status, worked } = await book('compensation', reason);

      expect([status, worked.at(-1)]).toEqual(['failed', 100]);
    },
  );

  it('runs again after the timeout of its attempt', async () => {
    const fleet = await startJob((flow, process) =>
      flow.step(
        'book',
        async ({ attempt, signal }) => {
          await process.sleep(attempt === 1 ? seconds(20) : 1, manner === 'heeds' ? signal : undefined).catch(() => 0);
          return attempt;
        },
        { timeoutMs: seconds(10) },
      ),
    );
    await fleet.advanceBy(minutes(2));

    expect(await stateOf(fleet)).toMatchObject({ status: 'completed', result: 2 });
  });

  it.each(['compensation', 'handler', 'remote step'])('runs again after a timeout in a %s', async (kind) => {
    let attempts = 0;
    const timeoutIn = (place: string) => (kind === place ? { timeoutMs: seconds(10) } : {});
    const fleet = await startFleet((process) => {
      async function work(context: { readonly signal: AbortSignal }) {
        const attempt = ++attempts;
        const signal = manner === 'heeds' ? context.signal : undefined;
        await process.sleep(attempt === 1 ? seconds(15) : 1, signal).catch(() => 0);
        return attempt;
      }
      const job = define(async (flow) => {
        if (kind !== 'compensation') {
          return flow.step('book', { topic: requests, input: null }, timeoutIn('remote step'));
        }
        await flow.step('book', () => 1, { compensate: { run: (_, context) => work(context), ...timeoutIn(kind) } });
        throw flow.failure('sold out');
      });
      const handler = defineHandler({
        name: 'seats',
        subscription: 'seats',
        source: requests,
        ...timeoutIn('handler'),
        publishes: [workflowEvents('job')],
        handle: async (delivery) => stepResult(delivery, await work(delivery)),
      });
      return { ...running(job), handlers: [handler] };
    });
    await fleet.workflows.start('job', { id: 'a', input: null });
    await fleet.advanceBy(minutes(2));

    const end = kind === 'compensation' ? { status: 'failed' } : { status: 'completed', result: 2 };
    expect([await stateOf(fleet), attempts]).toMatchObject([end, 2]);
  });

  it('writes every message of a batch after a shutdown', async () => {
    const rows = topic<number>('rows');
    const written = new Set<number>();
    const fleet = await startFleet((process) => ({
      handlers: [
        defineHandler({
          name: 'rows',
          subscription: 'rows',
          source: rows,
          batch: { maxMessages: 10, maxWaitMs: seconds(1) },
          async handle(deliveries) {
            const signal = manner === 'heeds' ? deliveries[0]?.signal : undefined;
            for (const { payload } of deliveries) {
              await process.sleep(seconds(5), signal).catch(() => undefined);
              if (signal?.aborted !== true) written.add(payload);
            }
            return success();
          },
        }),
      ],
    }));
    for (let row = 0; row < 30; row++) await fleet.publish(rows, row);
    await fleet.advanceBy(seconds(12));
    await STOPS.shutdown(fleet);
    await fleet.advanceBy(minutes(5));

    expect(written.size).toBe(30);
  });

  it('does not repeat a compensation after a termination', async () => {
    expect(await book('compensation', 'termination')).toMatchObject({ status: 'terminated', worked: [untilAbort] });
  });

  it.each([1, 12])('cleans up each branch once after a cancellation and a forced one at second %i', async (second) => {
    const deleted: string[] = [];
    const fleet = await startJob((flow, process) => {
      async function render(server: string, ms: number) {
        try {
          await flow.step('render', ({ signal }) => process.sleep(ms, manner === 'heeds' ? signal : undefined));
          await flow.step('upload', () => undefined);
        } finally {
          await flow.step(
            'delete server',
            ({ signal }) => process.sleep(seconds(5), signal).then(() => deleted.push(server)),
            { onCancel: 'finish' },
          );
        }
      }
      return flow.all([render('fast', seconds(10)), render('slow', seconds(60))]);
    });
    await fleet.advanceBy(seconds(second - 1));
    await fleet.workflows.cancel('job', 'a');
    await fleet.workflows.cancel('job', 'a', { force: true });
    await fleet.advanceBy(minutes(2));

    expect([(await stateOf(fleet))?.status, deleted]).toEqual(['cancelled', ['fast', 'slow']]);
  });

  it('is reported only if its heartbeats go on after a termination', async () => {
    const fleet = await startJob((flow, process) =>
      flow.step('copy', async ({ heartbeat, signal }) => {
        for (let page = 1; page <= 20; page++) {
          if (manner === 'heeds') signal.throwIfAborted();
          await process.sleep(seconds(1));
          heartbeat(page);
        }
      }),
    );
    await fleet.workflows.terminate('job', 'a');
    await fleet.advanceBy(minutes(1));

    expect(logged(fleet, 'keeps running')).toMatchObject(
      manner === 'heeds' ? [] : [{ fields: { reason: 'termination' } }],
    );
  });
});

describe('clean up after a cancellation', () => {
  it('names an ordinary step that the cancellation rejects', async () => {
    const fleet = await startJob(async (flow, process) => {
      try {
        await flow.step('render', () => process.sleep(seconds(10)));
      } finally {
        await flow.step('delete server', () => undefined);
      }
    });
    await fleet.workflows.cancel('job', 'a');
    await fleet.advanceBy(minutes(1));

    expect(logged(fleet, 'rejected a step')).toMatchObject([{ fields: { step: 'step "delete server"' } }]);
    expect(await fleet.workflows.handle('job', 'a').timeline()).toMatch(
      /"delete server" +rejected by the cancellation/,
    );
  });

  it.each([
    { stop: 'a forced cancellation', repeat: { force: true }, expected: 0 },
    { stop: 'its timeout', repeat: undefined, expected: 2 },
    { stop: 'its timeout, although the cancellation is repeated', repeat: { force: false }, expected: 2 },
  ])('ends a loop that swallowed a cancellation at $stop', async ({ repeat, expected }) => {
    let refunds = 0;
    let charges = 0;
    const fleet = await startJob(
      async (flow, process) => {
        await flow.signal('welcome').catch(() => undefined);
        await flow.step('refund', ({ signal }) => process.sleep(seconds(10), signal).then(() => ++refunds));
        for (;;) await flow.sleep('day', days(1)).then(() => flow.step('charge', () => ++charges));
      },
      { timeoutMs: days(3) },
    );
    await fleet.workflows.cancel('job', 'a');
    await fleet.advanceBy(seconds(1));
    if (repeat !== undefined) await fleet.workflows.cancel('job', 'a', repeat);
    await fleet.advanceBy(days(4));

    expect([(await stateOf(fleet))?.status, refunds, charges]).toEqual(['cancelled', 1, expected]);
  });

  it('cancels a wait that is awaited again after a reminder', async () => {
    const fleet = await startJob(async (flow, process) => {
      const decision = flow.signal('decision');
      await flow.race({ decision, late: flow.sleep('late', 100) });
      await flow.step('remind', () => process.sleep(seconds(10)));
      return decision;
    });
    await fleet.workflows.cancel('job', 'a');
    await fleet.advanceBy(minutes(1));

    expect((await stateOf(fleet))?.status).toBe('cancelled');
  });

  it.each(['cancellation', 'scope deadline'])('replays a %s that left a race loser open in format 4', async (stop) => {
    const release = (reopens: boolean) =>
      define(async (flow) => {
        const decision = flow.signal('decision');
        await flow.race({ decision, late: flow.sleep('late', 100) });
        async function branch(name: string, wait: Promise<unknown>) {
          try {
            await wait;
          } finally {
            await flow.step(name, () => undefined);
          }
        }
        // In release 1.1, the loser never settled.
        const loser = reopens ? decision : new Promise(() => undefined);
        const both = () => Promise.all([branch('first', loser), branch('second', flow.sleep('work', hours(1)))]);
        await (stop === 'cancellation' ? both() : flow.scope('both', both, { timeoutMs: seconds(5) })).catch(() => 0);
        await flow.sleep('rest', minutes(5));
      });
    const fleet = await startFleet(running(release(false)), { workflowStore: storeInFormat4() });
    await fleet.workflows.start('job', { id: 'a', input: null });
    await fleet.advanceBy(seconds(1));
    if (stop === 'cancellation') await fleet.workflows.cancel('job', 'a');
    await fleet.advanceBy(seconds(10));
    await fleet.deploy(running(release(true)));
    await fleet.advanceBy(minutes(6));

    expect((await stateOf(fleet))?.status).toBe('completed');
  });

  it('publishes nothing if the cancellation came before the start', async () => {
    const fleet = await startFleet(running(define((flow) => flow.publish('shipments', flow.id))));
    await fleet.workflows.start('job', { id: 'b', input: null });
    await fleet.workflows.cancel('job', 'a');
    await fleet.workflows.start('job', { id: 'a', input: null });
    await fleet.advanceBy(minutes(1));

    expect([(await stateOf(fleet))?.status, fleet.published(topic('shipments')).length]).toEqual(['cancelled', 1]);
  });
});

describe('end a blocked workflow', () => {
  function order(refunded: string[], { isFixed = false, step = 'charge' } = {}) {
    const run = async (flow: ExtendedFlow) => {
      await flow.step(step, () => flow.id, {
        compensate: {
          run(id, { attempt }) {
            if (attempt === 1) throw new Error('the bank is down');
            refunded.push(id);
          },
          redelivery: { backoff: () => minutes(5) },
        },
      });
      if (flow.id === 'a' && !isFixed) throw new TypeError('address is undefined');
      await flow.step('ship', () => undefined);
    };
    return running(define(run, { timeoutMs: hours(1), graceMs: minutes(1), limits: { concurrency: 1 } }));
  }

  it.each([false, true])(
    'compensates and frees the permit after the grace period (fixed meanwhile: %s)',
    async (isFixed) => {
      const refunded: string[] = [];
      const fleet = await startFleet(order(refunded));
      await fleet.workflows.start('job', { id: 'a', input: null });
      await fleet.advanceBy(minutes(62));
      await fleet.workflows.start('job', { id: 'b', input: null });
      await fleet.deploy(order(refunded, { isFixed }));
      await fleet.advanceBy(minutes(10));

      expect([(await stateOf(fleet))?.status, (await stateOf(fleet, 'b'))?.status, refunded]).toEqual([
        'cancelled',
        'completed',
        ['a'],
      ]);
    },
  );

  it('stays blocked and says so while its compensations are unknown', async () => {
    const fleet = await startFleet(order([]));
    await fleet.workflows.start('job', { id: 'a', input: null });
    await fleet.advanceBy(minutes(1));
    await fleet.deploy(order([], { step: 'renamed' }));
    await fleet.advanceBy(minutes(70));
    expect(logged(fleet, 'cannot be cancelled')).not.toEqual([]);
    const cancelling = performAction(fleet.worker(1).workflows, { name: 'job', id: 'a' }, { kind: 'cancel' });
    await expect(fleet.run(cancelling)).rejects.toThrow('takes effect only when you deploy corrected code');
    await fleet.workflows.terminate('job', 'a');
    await fleet.advanceBy(minutes(1));

    expect((await stateOf(fleet))?.status).toBe('terminated');
    expect(logged(fleet, 'are not compensated')).toHaveLength(1);
  });
});

describe('stop a run and start again', () => {
  const sync = define(
    async (flow, revision) => {
      try {
        await flow.sleep('work', hours(1));
        return revision;
      } finally {
        await flow.sleep('clean up', seconds(5));
      }
    },
    { idReuse: 'after-end' },
  );

  async function startSync() {
    const fleet = await startFleet(running(sync));
    const client = await fleet.connectClient([sync]);
    await client.start(sync, { id: 'a', input: 1 });
    await fleet.advanceBy(seconds(10));
    return { fleet, client };
  }

  it.each(['cancel', 'terminate'] as const)(
    'gives the first start after %s() a new run, which later starts join',
    async (stop) => {
      const { client } = await startSync();
      await client[stop](sync, 'a');
      const handles = [
        await client.start(sync, { id: 'a', input: 2 }),
        await client.start(sync, { id: 'a', input: 3 }),
      ];

      for (const handle of handles) expect(await handle.result()).toBe(2);
    },
  );

  describe.each(['a compensation', 'a cleanup step'])('while the cancelled run is in %s', (cleanup) => {
    it.each([0, minutes(1)])('for %i ms, keeps the signals that follow the start for the new run', async (ms) => {
      const fleet = await startJob(
        async (flow, process) => {
          const lines: unknown[] = [];
          flow.onSignal('line', (line) => void lines.push(line));
          await flow.step('charge', () => 1, { compensate: () => process.sleep(ms) });
          try {
            await flow.signal('end');
            return lines;
          } finally {
            if (cleanup === 'a cleanup step') await flow.step('clean', () => process.sleep(ms), { onCancel: 'finish' });
          }
        },
        { idReuse: 'after-end' },
      );
      const start = { id: 'a', input: null };
      const old = await fleet.workflows.start('job', start);
      await old.cancel();
      if (ms > 0) await fleet.workflows.signal('job', 'a', 'line', 'before the start');
      const next = await fleet.workflows.start('job', start);
      if (ms > 0) await old.signal('line', 'by the old handle');
      await fleet.workflows.signal('job', 'a', 'line', 'by id');
      await fleet.workflows.signalWithStart('job', { ...start, signal: 'line', payload: 'with a start' });
      await next.signal('line', 'by the new handle');
      await next.signal('end');
      await fleet.advanceBy(minutes(5));

      expect(await stateOf(fleet)).toMatchObject({ run: 2, result: ['by id', 'with a start', 'by the new handle'] });
    });
  });

  it('still delivers a signal that the cleanup waits for', async () => {
    const run = async (flow: ExtendedFlow) => {
      try {
        return await flow.signal('never');
      } finally {
        await flow.signal('released');
      }
    };
    const fleet = await startJob(run, { idReuse: 'after-end' });
    await fleet.workflows.cancel('job', 'a');
    await fleet.workflows.start('job', { id: 'a', input: null });
    await fleet.workflows.signal('job', 'a', 'released');
    await fleet.advanceBy(minutes(1));

    expect(await stateOf(fleet)).toMatchObject({ run: 2, status: 'running' });
  });

  it('applies a further cancellation to the start before it', async () => {
    const { fleet, client } = await startSync();
    await client.cancel(sync, 'a');
    await client.start(sync, { id: 'a', input: 2 });
    await client.cancel(sync, 'a');
    await fleet.advanceBy(minutes(1));

    expect((await stateOf(fleet))?.status).toBe('cancelled');
  });

  it('retries directly after terminate()', async () => {
    const { client } = await startSync();
    await client.terminate(sync, 'a');
    await client.retry(sync, 'a');

    expect(await client.handle(sync, 'a').result()).toBe(1);
  });
});
