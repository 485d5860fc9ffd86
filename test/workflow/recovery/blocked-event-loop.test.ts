// A worker whose event loop was blocked keeps its work unless another worker has taken over.
import { retryAfter, seconds } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { FakeClock } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow, type WorkflowStore } from 'pulsework/workflow';
import { beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { sleep } from '../../../src/core/base/async/waits.js';
import { problemLog } from '../../support/problem-log.js';
import { LeapingClock } from '../../support/workflow/leaping-clock.js';
import { sqliteLedger } from '../../support/workflow/sqlite-ledger.js';
import { storeWith } from '../../support/workflow/store-with.js';

let time: FakeClock;
let clock: LeapingClock;
let store: WorkflowStore;

beforeEach(() => {
  time = new FakeClock();
  clock = new LeapingClock(time);
  store = memoryWorkflowStore();
});

const wait = (ms: number) => sleep(clock, ms, new AbortController().signal);
const renewalsTaking = (ms: number): Partial<WorkflowStore> => ({
  renew: (...args) => wait(ms).then(() => store.renew(...args)),
});
const takeOver = (leaseMs = seconds(1_000)) =>
  store.acquire({ name: 'job', id: '0' }, { owner: 'other', nowMs: clock.now(), leaseMs });

/** Starts `count` workflows on one worker, and lets five minutes pass. */
async function runJobs(run: (flow: ExtendedFlow) => Promise<unknown>, { count = 1, calls = renewalsTaking(50) } = {}) {
  const job = defineWorkflow({ name: 'job', version: 1, input: z.null(), run });
  const { logger, problems } = problemLog();
  const config = { logger, workflows: { store: storeWith(store, calls), definitions: [job] } };
  const { runtime, workflows } = await startApplication(config, embedded({ clock }));
  onTestFinished(async () => {
    await Promise.all([runtime.close(), time.advanceBy(seconds(5))]);
  });
  const starts = Array.from({ length: count }, (_, id) => workflows!.start(job, { id: String(id), input: null }));
  await Promise.all([...starts, time.advanceBy(seconds(300))]);
  return {
    workflows: workflows!,
    completed: (await workflows!.list({ name: 'job', status: 'completed' })).length,
    log: problems(),
  };
}

const KINDS: Record<string, (work: () => unknown) => Promise<(flow: ExtendedFlow) => Promise<unknown>>> = {
  step: async (work) => (flow) => flow.step('work', work),
  'map item': async (work) => (flow) => flow.map('work', [1], work),
  compensation: async (work) => async (flow) => {
    await flow.step('book', () => 1, { compensate: work });
    throw flow.failure('sold out');
  },
  'transactional step': async (work) => {
    const { effects } = await sqliteLedger();
    return (flow) => flow.step('work', work, { effects });
  },
};

it.each(Object.entries(KINDS))('a %s that blocks beyond the lease runs once, with a warning', async (_, create) => {
  const work = vi.fn<() => void>(() => clock.leap(seconds(45)));

  const { log } = await runJobs(await create(work));

  expect(work).toHaveBeenCalledOnce();
  expect(log.match(/the event loop was blocked/g)).toHaveLength(1);
});

it.each(Object.entries(KINDS))('a %s does not start after a takeover during its write', async (kind, create) => {
  const work = vi.fn<() => void>();
  let attemptsLeft = kind === 'compensation' ? 2 : 1;
  const write: WorkflowStore['write'] = async (key, change) => {
    const answer = await store.write(key, change);
    if (change.entries.some((entry) => entry.kind === 'attempt') && --attemptsLeft === 0) {
      clock.leap(seconds(45));
      await takeOver();
    }
    return answer;
  };

  await runJobs(await create(work), { calls: { write } });

  expect(attemptsLeft).toBe(0);
  expect(work).not.toHaveBeenCalled();
});

it('a transactional step rolls back if another worker took over while it blocked', async () => {
  const ledger = await sqliteLedger();
  const debit = vi.fn<(context: { readonly tx: object }) => Promise<void>>(async ({ tx }) => {
    ledger.debit(tx);
    clock.leap(seconds(45));
    await takeOver();
  });

  await runJobs((flow) => flow.step('debit', debit, { effects: ledger.effects }));

  expect(debit).toHaveBeenCalledOnce();
  expect(await ledger.count()).toBe(0);
});

it('the blocking items of a wide map leave time to renew the lease', async () => {
  const takeovers: unknown[] = [];
  const render = async (): Promise<void> => {
    clock.leap(seconds(4));
    takeovers.push(await takeOver());
  };
  const pages = Array.from({ length: 20 }, (_, page) => page);

  const { completed } = await runJobs((flow) => flow.map('render', pages, render, { concurrency: 20 }));

  expect(takeovers).toEqual(pages.map(() => undefined));
  expect(completed).toBe(1);
});

it('a quick step still wins a race against an earlier step that blocks', async () => {
  let winner: string | undefined;

  await runJobs(async (flow) => {
    const computed = flow.step('compute', async () => {
      clock.leap(seconds(20));
      await wait(20);
    });
    ({ winner } = await flow.race({ computed, cached: flow.step('cache', () => 1) }));
  });

  expect(winner).toBe('cached');
});

it.each([
  { blockedMs: seconds(8), calls: renewalsTaking(0) },
  { blockedMs: seconds(16), calls: {} },
])('a step starts while other code blocks every turn for $blockedMs ms', async ({ blockedMs, calls }) => {
  let turnsLeft = 50;
  const blockEveryTurn = (): void => {
    clock.leap(blockedMs);
    if (--turnsLeft > 0) clock.nextTurn(blockEveryTurn);
  };
  const isStillBlocked = vi.fn<() => boolean>(() => turnsLeft > 0);

  await runJobs(
    async (flow) => {
      await flow.step('begin', blockEveryTurn);
      await flow.step('work', isStillBlocked);
    },
    { calls },
  );

  expect(isStillBlocked).toHaveBeenCalledOnce();
  expect(isStillBlocked).toHaveReturnedWith(true);
});

it.each([6, 9, 12])('steps start while other workflows renew on a store that takes %i s', async (latency) => {
  const { completed, log } = await runJobs(
    async (flow) => {
      await flow.sleep('stagger', seconds(2 * Number(flow.id)));
      if (flow.id !== '0') await flow.step('long', () => wait(seconds(1_000)));
      for (let step = 0; step < 40; step++) await flow.step('short', () => wait(seconds(1)));
    },
    { count: 8, calls: renewalsTaking(seconds(latency)) },
  );

  expect(completed).toBe(1);
  expect(log).not.toContain('event loop');
});

it.each([
  { blockedMs: 0, abortedAfterMs: seconds(30) },
  { blockedMs: seconds(100), abortedAfterMs: seconds(125) },
])('a cut-off worker that was blocked for $blockedMs ms aborts its step', async ({ blockedMs, abortedAfterMs }) => {
  const aborts: number[] = [];
  const work = async ({ signal }: { readonly signal: AbortSignal }): Promise<void> => {
    const startedMs = clock.now();
    signal.addEventListener('abort', () => aborts.push(clock.now() - startedMs));
    clock.leap(blockedMs);
    await wait(seconds(1_000));
  };

  await runJobs((flow) => flow.step('work', work), { calls: renewalsTaking(seconds(1_000)) });

  expect(aborts[0]).toBe(abortedAfterMs);
});

it.each([
  ['hang', renewalsTaking(seconds(1_000))],
  ['fail', { renew: () => Promise.reject(new Error('connection reset')) }],
])('no step waits for renewals that %s while the event loop is free', async (_, calls) => {
  const startsMs: number[] = [];
  const work = () => {
    startsMs.push(clock.now());
    return wait(seconds(4));
  };

  await runJobs(
    async (flow) => {
      for (let step = 0; step < 7; step++) await flow.step('work', work);
    },
    { calls },
  );

  expect(startsMs.map((ms) => ms - startsMs[0]!)).toEqual([0, 4, 8, 12, 16, 20, 24].map(seconds));
});

it('a step starts although each store call takes nearly half of the lease', async () => {
  const late = <T>(answer: T) => wait(seconds(14)).then(() => answer);
  const calls: Partial<WorkflowStore> = {
    acquire: (...args) => store.acquire(...args).then(late),
    renew: (...args) => store.renew(...args).then(late),
    write: (...args) => store.write(...args).then(late),
  };

  const { completed } = await runJobs((flow) => flow.step('work', () => 1), { calls });

  expect(completed).toBe(1);
});

it.each([7, 9, 12])('steps beat their timers although each renewal takes %i s', async (latency) => {
  const winners: string[] = [];

  await runJobs(
    async (flow) => {
      for (let round = 0; round < 60; round++) {
        const quote = flow.step('quote', () => wait(seconds(1)));
        winners[round] = (await flow.race({ quote, late: flow.sleep('late', 1_500) })).winner;
      }
    },
    { calls: renewalsTaking(seconds(latency)) },
  );

  expect(winners).toEqual(Array.from({ length: 60 }, () => 'quote'));
});

it('blocking steps leave time to renew the lease after one slow renewal', async () => {
  const takeovers: unknown[] = [];
  const render = async (): Promise<void> => {
    clock.leap(seconds(4));
    takeovers.push(await takeOver());
  };
  const pages = Array.from({ length: 20 }, (_, page) => page);
  const latenciesMs = [seconds(6)];
  const renew: WorkflowStore['renew'] = (...args) => wait(latenciesMs.pop() ?? 50).then(() => store.renew(...args));

  await runJobs(
    async (flow) => {
      await flow.step('load', () => wait(seconds(12)));
      await flow.map('render', pages, render, { concurrency: 20 });
    },
    { calls: { renew } },
  );

  expect(takeovers).toEqual(pages.map(() => undefined));
});

it.each([
  { blockedMs: seconds(20), runs: 1, completed: 0 },
  { blockedMs: seconds(45), runs: 2, completed: 1 },
])('a step whose last attempt times out in a stall of $blockedMs ms has $runs runs', async (expected) => {
  const work = vi.fn<() => Promise<void>>(() => wait(seconds(2)).then(() => wait(seconds(1))));
  clock.setTimer(seconds(1), () => clock.leap(expected.blockedMs));

  const { completed } = await runJobs((flow) =>
    flow.step('work', work, { timeoutMs: seconds(10), redelivery: { maxDeliveries: 1 } }),
  );

  expect(work).toHaveBeenCalledTimes(expected.runs);
  expect(completed).toBe(expected.completed);
});

it.each([1, 2])(
  'a timeout in a stall beyond the lease uses none of %i attempts, and repeats no other step',
  async (maxDeliveries) => {
    const neighbour = vi.fn<() => Promise<void>>(() => wait(seconds(100)));
    const work = async ({ attempt }: { attempt: number }) => {
      await wait(seconds(2)).then(() => wait(seconds(1)));
      if (attempt <= maxDeliveries) throw new Error('not ready');
    };
    clock.setTimer(seconds(1), () => clock.leap(seconds(45)));

    const { completed } = await runJobs((flow) =>
      Promise.all([
        flow.step('work', work, { timeoutMs: seconds(10), redelivery: { maxDeliveries } }),
        flow.step('neighbour', neighbour),
      ]),
    );

    expect(completed).toBe(1);
    expect(neighbour).toHaveBeenCalledOnce();
  },
);

it('a timeout that follows the renewal after a stall uses no attempt', async () => {
  const work = vi.fn<() => Promise<void>>(() => wait(seconds(2)).then(() => wait(seconds(20))));
  clock.setTimer(seconds(1), () => clock.leap(seconds(45)));

  const { completed } = await runJobs((flow) =>
    flow.step('work', work, { timeoutMs: seconds(60), redelivery: { maxDeliveries: 1 } }),
  );

  expect(work).toHaveBeenCalledTimes(2);
  expect(completed).toBe(1);
});

it('the late result of a stalled attempt is compensated if the next attempt fails', async () => {
  const undone: string[] = [];
  const book = async ({ attempt }: { attempt: number }) => {
    if (attempt > 1) throw new Error('sold out');
    await wait(seconds(2)).then(() => wait(seconds(1)));
    return 'seat';
  };
  const compensate = (booking: string) => void undone.push(booking);
  clock.setTimer(seconds(1), () => clock.leap(seconds(45)));

  await runJobs((flow) =>
    flow.step('book', book, {
      timeoutMs: seconds(10),
      redelivery: { maxDeliveries: 1 },
      onExhausted: 'fail',
      compensate,
    }),
  );

  expect(undone).toEqual(['seat']);
});

it.each(['hold', 'takeover'])('two timeouts after stalls use no attempt if a %s separates them', async (event) => {
  const work = async ({ attempt }: { attempt: number }) => {
    if (attempt === 4) return;
    if (attempt === 2 && event === 'hold') throw new Error('not ready');
    clock.leap(seconds(45));
    if (attempt === 2) await takeOver(seconds(5));
    await wait(seconds(1));
  };
  const options = { timeoutMs: seconds(10), redelivery: { maxDeliveries: 1 }, onExhausted: 'hold' } as const;

  const { workflows } = await runJobs((flow) => flow.step('work', work, options));
  if (event === 'hold') await Promise.all([workflows.resume('job', '0'), time.advanceBy(seconds(60))]);

  expect((await store.get({ name: 'job', id: '0' }))?.status).toBe('completed');
});

it("onCancel: 'rerun' does not trust the late result of a stalled attempt", async () => {
  const undone: unknown[] = [];
  const book = async ({ attempt, signal }: { attempt: number; signal: AbortSignal }) => {
    if (attempt === 2) return retryAfter(seconds(100), 'busy');
    await wait(seconds(2)).then(() => wait(seconds(1)));
    return signal.aborted ? null : 'seat';
  };
  const compensate = (booking: unknown) => void undone.push(booking);
  const options = { timeoutMs: seconds(10), onCancel: 'rerun', compensate } as const;
  clock.setTimer(seconds(1), () => clock.leap(seconds(45)));

  await runJobs((flow) => flow.scope('trip', () => flow.step('book', book, options), { timeoutMs: seconds(60) }));

  expect(undone).toEqual(['seat']);
});

it('a step that blocks beyond its lease and its timeout is repeated only once', async () => {
  const work = vi.fn<() => Promise<void>>(() => {
    clock.leap(seconds(45));
    return wait(seconds(1));
  });

  await runJobs((flow) => flow.step('work', work, { timeoutMs: seconds(10), redelivery: { maxDeliveries: 1 } }));

  expect(work).toHaveBeenCalledTimes(2);
  expect((await store.get({ name: 'job', id: '0' }))?.status).toBe('failed');
});
