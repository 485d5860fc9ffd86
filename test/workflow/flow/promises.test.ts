// Workflow code that combines promises in its own way.
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { promisify } from 'node:util';
import { hours, poison } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow, type RunningStep } from 'pulsework/workflow';
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { captureWarnings } from '../../support/process-warnings.js';

type Method = (flow: ExtendedFlow) => Promise<unknown>;

async function started(run: Method) {
  const test = await testWorkflow(defineWorkflow({ name: 'job', version: 1, input: z.null(), run }));
  await test.start('job', { id: '1', input: null });
  return test;
}

const capturedRace = Promise.race.bind(Promise);
const capturedAll = Promise.all.bind(Promise);
const fail = (flow: ExtendedFlow) => flow.step('check', () => poison('down'));
const plainValue = (): number | Promise<number> => 1;
const asThenable = (promise: Promise<unknown>): PromiseLike<unknown> => ({ then: promise.then.bind(promise) });
const nextSignal = (flow: ExtendedFlow) => flow.signal('ok', { timeoutMs: 1_000 });
const afterRace =
  (loser: Method): Method =>
  async (flow) => {
    await Promise.race([loser(flow), flow.sleep('remind', 10)]);
    return nextSignal(flow);
  };

it.each<[string, Method]>([
  ['the loser returns the wait from an async function', afterRace(async (flow) => flow.signal('ok'))],
  ['the loser waits inside Promise.all', afterRace(async (flow) => String(await Promise.all([flow.signal('ok')])))],
  ['the loser awaits a plain value first', afterRace(async (flow) => [await plainValue(), await flow.signal('ok')])],
  [
    'the loser awaits a plain value between two waits',
    afterRace(async (flow) => [await flow.sleep('a', 1).then(String), await plainValue(), await flow.signal('ok')]),
  ],
  ['the loser awaits a thenable', afterRace(async (flow) => String(await asThenable(flow.signal('ok'))))],
  [
    'a listener that awaits a plain value first is started by the loser',
    async (flow) => {
      let heard: unknown;
      const listen = async (): Promise<unknown> => [await plainValue(), (heard = await flow.signal('ok'))];
      const loser = async (): Promise<unknown> => (void listen(), await flow.signal('other'));
      await Promise.race([loser(), flow.sleep('remind', 10)]);
      await flow.sleep('rest', 1_000);
      return heard;
    },
  ],
  [
    'the loser begins to wait after the race',
    afterRace(async (flow) => [await flow.sleep('first', 20).then(String), await flow.signal('ok')]),
  ],
  [
    'the losing wait is raced again',
    async (flow) => {
      const wait = flow.signal('ok');
      await Promise.race([wait, flow.sleep('remind', 10)]);
      return Promise.race([wait, flow.sleep('give up', 1_000)]);
    },
  ],
  [
    'a background listener started between an entry and its race',
    async (flow) => {
      let heard: unknown;
      const entry = (async () => flow.signal('other'))();
      void flow.signal('ok').then((value) => (heard = value));
      await Promise.race([entry, flow.sleep('remind', 10)]);
      await flow.sleep('rest', 1_000);
      return heard;
    },
  ],
  [
    'a promise that is resolved by hand lost the race',
    async (flow) => {
      const condition = new Promise(() => undefined);
      await flow.sleep('first', 1);
      await Promise.race([condition, flow.sleep('remind', 10)]);
      void flow.sleep('background', 5_000);
      return nextSignal(flow);
    },
  ],
  [
    'the race uses a Promise.race that was captured earlier',
    (flow) => capturedRace([flow.sleep('remind', 10), flow.signal('ok')]).then(() => nextSignal(flow)),
  ],
  [
    'the loser waits inside a captured Promise.race',
    afterRace(async (flow) => String(await capturedRace([flow.signal('other'), flow.signal('ok'), flow.signal('x')]))),
  ],
  [
    'the loser waits inside a captured Promise.all',
    afterRace(async (flow) => String(await capturedAll([flow.signal('ok'), flow.sleep('first', 1)]))),
  ],
  [
    'the loser waits inside new Promise',
    afterRace(async (flow) => {
      await new Promise((resolve) => {
        void flow.signal('other').then(resolve);
        void flow.signal('ok').then(resolve);
      });
    }),
  ],
  [
    'a listener started after a captured race',
    async (flow) => {
      let heard: unknown;
      const race = capturedRace([flow.sleep('remind', 10), flow.signal('other')]);
      void flow.signal('ok').then((value) => (heard = value));
      await race;
      await flow.sleep('rest', 1_000);
      return heard;
    },
  ],
  ['flow.all has rejected', (flow) => flow.all([flow.signal('ok'), fail(flow)]).catch(() => nextSignal(flow))],
  ['Promise.all has rejected', (flow) => Promise.all([flow.signal('ok'), fail(flow)]).catch(() => nextSignal(flow))],
  [
    'a captured Promise.all has rejected',
    (flow) => capturedAll([flow.signal('ok'), fail(flow)]).catch(() => nextSignal(flow)),
  ],
  [
    'the wait of a rejected flow.all is awaited again',
    async (flow) => {
      const wait = flow.signal('ok');
      await flow.all([wait, fail(flow)]).catch(() => undefined);
      return Promise.race([wait, flow.sleep('give up', 1_000)]);
    },
  ],
  [
    'the race is written with new Promise',
    async (flow) => {
      await new Promise((resolve, reject) => {
        flow.sleep('remind', 10).then(resolve, reject);
        flow.signal('ok').then(resolve).catch(reject);
      });
      return nextSignal(flow);
    },
  ],
])(
  'a signal that arrives after a promise race has ended reaches the wait that is still active when %s',
  async (_title, run) => {
    captureWarnings('never awaited a sleep');
    await using test = await started(run);
    await test.advanceBy(100);
    await test.signal('job', '1', 'ok', 'approved');

    expect(await test.result('job', '1')).toBe('approved');
  },
);

it('a bug in an async function that is never awaited blocks the workflow', async () => {
  await using test = await started(async (flow) => {
    void flow.sleep('first', 1).then(() => JSON.parse('{') as unknown);
    await flow.sleep('second', 10);
  });

  await expect(test.result('job', '1')).rejects.toThrow(/blocked.*SyntaxError/);
});

it('a workflow blocked by an unserialisable step result does not repeat the step', async () => {
  class Money {
    readonly #cents = 5;
    get cents(): number {
      return this.#cents;
    }
  }
  await using test = await started((flow) => flow.step('charge', () => new Money()));
  await test.advanceBy(hours(1));

  expect(await test.describe('job', '1')).toMatchObject({ status: 'blocked' });
  expect(test.steps).toEqual(['charge']);
});

it('a step attempt that succeeds after its timeout is compensated if the retry fails, even after a restart', async () => {
  const charge = ({ attempt, signal }: RunningStep) =>
    attempt === 1 ? once(signal, 'abort').then(() => 7) : poison('no');
  const refunds: number[] = [];
  await using test = await started((flow) =>
    flow.step('charge', charge, { timeoutMs: 10, compensate: (id) => refunds.push(id) }),
  );
  await test.advanceBy(10);
  await test.restart();

  await expect(test.result('job', '1')).rejects.toMatchObject({ code: 'WORKFLOW_FAILED' });
  expect(refunds).toEqual([7]);
});

it('flow.publish copies the payload when it is called', async () => {
  await using test = await started((flow) => {
    const payload = { page: 0 };
    return flow.all([1, 2].map((page) => flow.publish('pages', Object.assign(payload, { page }))));
  });
  await test.result('job', '1');

  expect(await test.published('pages')).toEqual([{ page: 1 }, { page: 2 }]);
});

it('a step that fails before the workflow awaits it causes no unhandled rejection', async () => {
  const onUnhandled = vi.fn<() => void>();
  process.on('unhandledRejection', onUnhandled);
  onTestFinished(() => void process.off('unhandledRejection', onUnhandled));
  await using test = await started(async (flow) => {
    const check = fail(flow);
    await flow.sleep('nap', hours(1));
    return check.catch(() => 'caught');
  });

  expect(await test.result('job', '1')).toBe('caught');
  await new Promise((resolve) => setImmediate(resolve));
  expect(onUnhandled).not.toHaveBeenCalled();
});

it("the application's own unhandled rejection still ends the process", async () => {
  const program = `
    import { SystemPromiseScope } from ${JSON.stringify(new URL('../../../src/system/determinism/promise-scope.ts', import.meta.url))};
    const failAfter = async (ticks, message) => { while (ticks-- > 0) await null; throw new Error(message); };
    new SystemPromiseScope().run(() => void failAfter(2, 'workflow'));
    void failAfter(5, 'application');`;
  const ended = promisify(execFile)(process.execPath, ['--import', 'tsx', '--input-type=module', '-e', program]);

  await expect(ended).rejects.toMatchObject({
    code: 1,
    stderr: expect.stringContaining('Error: application') as string,
  });
});
