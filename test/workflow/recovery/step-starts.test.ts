// When a step may start after its attempt is stored: after a stall, and during a shutdown.
import { poison, seconds } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { FakeClock } from 'pulsework/testing';
import { memoryWorkflowStore, type ExtendedFlow, type WorkflowStore, type WorkflowWrite } from 'pulsework/workflow';
import { beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { Semaphore } from '../../../src/core/base/async/semaphore.js';
import { sleep } from '../../../src/core/base/async/waits.js';
import { problemLog } from '../../support/problem-log.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { LeapingClock } from '../../support/workflow/leaping-clock.js';
import { storeWith } from '../../support/workflow/store-with.js';

let time: FakeClock;
let clock: LeapingClock;
let broker: EmbeddedBroker;
let store: WorkflowStore;

beforeEach(() => {
  time = new FakeClock();
  clock = new LeapingClock(time);
  broker = new EmbeddedBroker({ clock });
  store = memoryWorkflowStore();
});

const wait = (ms: number) => sleep(clock, ms);
const idsUpTo = (count: number) => Array.from({ length: count }, (_, index) => String(index));
const storesAttempt = ({ entries }: WorkflowWrite) => entries.some(({ kind }) => kind === 'attempt');
const recordOf = (id: string) => store.get({ name: 'job', id });

async function answeredAfter<T>(ms: number, call: Promise<T>): Promise<T> {
  const answer = await call;
  await wait(ms);
  return answer;
}

/** The calls of a lease take 2 ms, unless `calls` replaces them. */
async function startWorker(run: (flow: ExtendedFlow) => Promise<unknown>, calls: Partial<WorkflowStore> = {}) {
  const remoteStore = storeWith(store, {
    acquire: (...args) => answeredAfter(2, store.acquire(...args)),
    renew: (...args) => answeredAfter(2, store.renew(...args)),
    write: (...args) => answeredAfter(2, store.write(...args)),
    ...calls,
  });
  const config = { logger: problemLog().logger, workflows: { store: remoteStore, definitions: [define('job', run)] } };
  const { runtime, workflows } = await startApplication(config, embedded({ broker }));
  onTestFinished(async () => {
    await Promise.all([runtime.close(), time.advanceBy(seconds(5))]);
  });
  return { runtime, workflows: workflows!, start: (id: string) => workflows!.start('job', { id, input: null }) };
}

it('steps that wait after a stall do not start past the deadline of a shutdown, and run on the next worker', async () => {
  const due = new Date(clock.now() + seconds(10));
  const attempts: number[] = [];
  const startedLate: number[] = [];
  let isPastDeadline = false;
  const renderWith = (render: (attempt: number) => void) => async (flow: ExtendedFlow) => {
    await flow.sleep('due', due);
    await flow.step('render', ({ attempt }) => render(attempt));
  };
  const shutDown = (): void => {
    void first.runtime.drain({ deadlineMs: seconds(25) });
    clock.setTimer(seconds(25), () => (isPastDeadline = true));
  };
  const first = await startWorker(
    renderWith((attempt) => {
      if (attempts.length === 0) clock.setTimer(0, shutDown);
      if (isPastDeadline) startedLate.push(attempt);
      attempts.push(attempt);
      clock.leap(seconds(1));
    }),
  );
  await Promise.all([...idsUpTo(60).map(first.start), time.advanceBy(seconds(60))]);
  expect(isPastDeadline).toBe(true);
  expect(startedLate).toEqual([]);

  await startWorker(renderWith((attempt) => attempts.push(attempt)));
  await time.advanceBy(seconds(120));

  expect(await store.list({ name: 'job', status: 'completed', limit: 100 })).toHaveLength(60);
  expect(attempts).toHaveLength(60);
  expect(new Set(attempts)).toEqual(new Set([1, 2]));
});

it('a step that refuses a second attempt still runs if the worker closes while the attempt is stored', async () => {
  const sendLetter = vi.fn<() => void>();
  const run = async (flow: ExtendedFlow): Promise<void> => {
    await flow.sleep('wait', seconds(1));
    await flow.step('send', ({ attempt }) => (attempt > 1 ? poison('the letter may have been sent') : sendLetter()));
  };
  const write: WorkflowStore['write'] = (key, change) => {
    if (storesAttempt(change)) clock.setTimer(1, () => void first.runtime.close());
    return answeredAfter(20, store.write(key, change));
  };
  const first = await startWorker(run, { write });
  await Promise.all([first.start('0'), time.advanceBy(seconds(5))]);

  await startWorker(run);
  await time.advanceBy(seconds(60));

  expect(sendLetter).toHaveBeenCalledOnce();
  expect(await recordOf('0')).toMatchObject({ status: 'completed' });
});

it('runs that arrive while other steps block the event loop let no lease expire', async () => {
  const ids = idsUpTo(20);
  const expired = new Set<string>();
  const expiryMsById = new Map<string, number>();
  const render = (): void => {
    clock.leap(seconds(8));
    for (const [id, expiryMs] of expiryMsById) if (expiryMs <= clock.now()) expired.add(id);
  };
  const calls: Partial<WorkflowStore> = {
    async acquire(key, request) {
      await wait(2);
      const acquired = await store.acquire(key, request);
      if (acquired !== undefined) expiryMsById.set(key.id, request.nowMs + request.leaseMs);
      return wait(2).then(() => acquired);
    },
    async renew(key, epoch, request) {
      await wait(2);
      const renewed = await store.renew(key, epoch, request);
      if (renewed !== undefined) expiryMsById.set(key.id, request.nowMs + request.leaseMs);
      return wait(2).then(() => renewed);
    },
    async write(key, change) {
      await wait(2);
      const answer = await store.write(key, change);
      if (answer.released) expiryMsById.delete(key.id);
      return wait(2).then(() => answer);
    },
  };
  const { start } = await startWorker(async (flow) => {
    await flow.step('front', render);
    await flow.step('back', render);
  }, calls);

  const arrivals = ids.map((id, index) => wait(index * seconds(3)).then(() => start(id)));
  await Promise.all([...arrivals, time.advanceBy(seconds(120))]);

  expect([...expired]).toEqual([]);
  expect(await store.list({ name: 'job', status: 'completed', limit: 100 })).toHaveLength(ids.length);
});

it('a quick step after a stall beats its timer although the renewals of other runs queue at the store', async () => {
  const connections = new Semaphore(10);
  const renew: WorkflowStore['renew'] = async (...args) => {
    if (!connections.tryAcquire()) await connections.wait(clock, seconds(1_000));
    await wait(seconds(1));
    connections.release();
    return store.renew(...args);
  };
  const run = async (flow: ExtendedFlow): Promise<unknown> => {
    if (flow.id !== 'racer') return flow.step('long', () => wait(seconds(100)));
    await flow.step('render', () => clock.leap(seconds(16)));
    const upload = flow.step('upload', () => wait(200));
    const { winner } = await flow.race({ upload, timer: flow.sleep('limit', seconds(5)) });
    return winner;
  };
  const { start } = await startWorker(run, { renew });

  for (const id of [...idsUpTo(90), 'racer']) await Promise.all([start(id), time.advanceBy(111)]);
  await time.advanceBy(seconds(120));

  expect(await recordOf('racer')).toMatchObject({ result: 'upload' });
});

it.each([
  { stallSeconds: 20, stepMs: 0 },
  { stallSeconds: 45, stepMs: 0 },
  { stallSeconds: 45, stepMs: 10_000 },
])('a step of $stepMs ms that is cancelled during a stall of $stallSeconds s leaves nothing behind', async (row) => {
  const bookings = new Set<string>();
  const ship = vi.fn<() => void>();
  let hasStalled = false;
  const write: WorkflowStore['write'] = async (key, change) => {
    const answer = await store.write(key, change);
    if (storesAttempt(change) && !hasStalled) {
      hasStalled = true;
      await workflows.cancel('job', '0');
      clock.leap(seconds(row.stallSeconds));
    }
    return wait(2).then(() => answer);
  };
  const run = async (flow: ExtendedFlow): Promise<void> => {
    const book = async ({ signal }: { readonly signal: AbortSignal }): Promise<void> => {
      await wait(row.stepMs);
      signal.throwIfAborted();
      bookings.add('room');
    };
    await flow.step('book', book, { compensate: () => void bookings.delete('room') });
    await flow.step('ship', ship);
  };
  const { start, workflows } = await startWorker(run, { write });

  await Promise.all([start('0'), time.advanceBy(seconds(120))]);

  expect(await recordOf('0')).toMatchObject({ status: 'cancelled' });
  expect([...bookings]).toEqual([]);
  expect(ship).not.toHaveBeenCalled();
});

type Charge = (step: { readonly attempt: number; readonly signal: AbortSignal }) => Promise<unknown>;

const PAYMENT = { paymentId: 'p1' };
const whenAborted = (signal: AbortSignal) => new Promise((resolve) => signal.addEventListener('abort', resolve));

/** The first attempt charges, but `giveUp` wins against the answer. The second attempt fails. */
function chargeUntil(giveUp: (signal: AbortSignal) => Promise<unknown>): Charge {
  return async ({ attempt, signal }) => {
    if (attempt === 2) throw new Error('the gateway is busy');
    if (attempt > 2) return PAYMENT;
    const answer = wait(seconds(2))
      .then(() => wait(seconds(1)))
      .then(() => PAYMENT);
    return Promise.race([answer, giveUp(signal)]);
  };
}

it.each<{ name: string; stalls: boolean; charge: Charge }>([
  {
    name: 'an error value from its own timer',
    stalls: true,
    charge: chargeUntil(() => wait(seconds(12)).then(() => ({ error: 'no answer' }))),
  },
  {
    name: 'the error of its abort',
    stalls: true,
    charge: chargeUntil((signal) => whenAborted(signal).then((): unknown => ({ error: signal.reason as unknown }))),
  },
  { name: 'its pending payment', stalls: false, charge: ({ signal }) => whenAborted(signal).then(() => PAYMENT) },
])('a cancelled payment is refunded if its timed-out attempt has returned $name', async ({ stalls, charge }) => {
  const refunded: unknown[] = [];
  const { start, workflows } = await startWorker((flow) =>
    flow.step('charge', charge, {
      timeoutMs: seconds(10),
      redelivery: { maxDeliveries: 3, backoff: () => seconds(30) },
      onExhausted: 'hold',
      onCancel: 'rerun',
      compensate: (result) => void refunded.push(result),
    }),
  );
  if (stalls) clock.setTimer(seconds(1), () => clock.leap(seconds(45)));
  await Promise.all([start('0'), time.advanceBy(seconds(stalls ? 15 : 20))]);

  await Promise.all([workflows.cancel('job', '0'), time.advanceBy(seconds(300))]);
  // This step returns only when it is aborted, so an operator must judge its value.
  if (!stalls) await Promise.all([workflows.markFailed('job', '0', 'charge'), time.advanceBy(seconds(5))]);

  expect(await recordOf('0')).toMatchObject({ status: 'cancelled' });
  expect(refunded).toEqual([PAYMENT]);
});
