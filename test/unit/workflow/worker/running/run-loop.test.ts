// What an activation does when events, results and timers meet, or arrive during one of its store calls.
import { describe, expect, it, vi } from 'vitest';
import { fixedBackoff } from '../../../../../src/index.js';
import { createOperatorEvent } from '../../../../../src/workflow/storage/events/inbox-item.js';
import { ExecutionCache } from '../../../../../src/workflow/worker/running/execution-cache.js';
import {
  CANCEL,
  KEY,
  PAUSE,
  TERMINATE,
  activated,
  ignore,
  manualWorker,
  signal,
  type Code,
  type ManualWorker,
  type Setup,
} from '../../../../support/workflow/manual-worker.js';

const RETRY = { redelivery: { backoff: fixedBackoff(100) } };
const STRICT = { deps: { replaysAfterStep: true } };
const CHARGING = ['command charge', 'attempt charge'];
const chargeThenShip: Code = (_, work) => work('charge').then(() => work('ship'));

describe.each<[string, Setup]>([
  ['on a worker', {}],
  ['in a strict test', STRICT],
])('%s, the result of a step', (_, setup) => {
  it('comes after a confirmed cancellation, and after the signals before it', async () => {
    const worker = await activated((flow, work) => (flow.onSignal('note', ignore), chargeThenShip(flow, work)), setup);
    await worker.deliver(signal('note'), CANCEL);

    await worker.finish('charge');

    expect((await worker.history()).slice(0, 5)).toEqual([...CHARGING, 'signal', 'cancelled', 'completed charge']);
  });

  it('comes after a condition that is met', async () => {
    let isMet = false;
    const worker = await activated(
      (flow, work) => flow.all([work('charge'), flow.condition('met', () => isMet)]),
      setup,
    );
    isMet = true;

    await worker.finish('charge');

    expect((await worker.history()).slice(3, 5)).toEqual(['completed met', 'completed charge']);
  });
});

it('a strict test replays after a cleanup step, although a second cancellation is waiting', async () => {
  const worker = await activated((flow, work) => flow.signal('go').catch(() => chargeThenShip(flow, work)), STRICT);
  await worker.send(CANCEL);
  await worker.send(CANCEL);

  await worker.finish('charge');

  expect([(await worker.history()).at(-1), worker.state.wakeMs]).toEqual(['completed charge', 0]);
});

describe('a run that is blocked while a step runs', () => {
  async function blocked(setup?: Setup) {
    let isBroken = false;
    const check = (): boolean => isBroken && (JSON.parse('{') as boolean);
    const worker = await activated(
      (flow, work) => flow.all([work('charge'), work('ship', RETRY), flow.condition('broken', check)]),
      setup,
    );
    await worker.fail('ship');
    isBroken = true;
    await worker.activate();
    return worker;
  }

  it('stores and logs that at once, and only once', async () => {
    const worker = await blocked();
    expect(await worker.status()).toBe('blocked');
    worker.calls.length = 0;

    await worker.activate();

    expect([worker.calls, worker.countLogs('workflow is blocked')]).toEqual([['inbox'], 1]);
  });

  it('stores the result of the step, although a cancellation is waiting', async () => {
    const worker = await blocked();
    await worker.send(CANCEL);

    await worker.finish('charge');

    expect([(await worker.history()).at(-1), await worker.status()]).toEqual(['completed charge', 'blocked']);
  });

  it('retries no other step', async () => {
    const worker = await blocked();

    await worker.activate(200);

    expect((await worker.history()).at(-1)).toBe('attempt-failed ship');
  });

  it.each<[string, Setup]>([
    ['on a worker', {}],
    ['in a strict test', STRICT],
  ])('stores the result of the step, and stays blocked %s', async (_, setup) => {
    const worker = await blocked(setup);

    await worker.finish('charge');

    expect([(await worker.history()).at(-1), await worker.status(), worker.countLogs('workflow is blocked')]).toEqual([
      'completed charge',
      'blocked',
      1,
    ]);
  });
});

describe('the size of a history', () => {
  it.each([
    [2_000, 'running'],
    [1_999, 'blocked'],
  ])('of 2,000 bytes under a limit of %i bytes leaves a waiting run %s', async (maxRunningBytes, status) => {
    const worker = await activated((flow) => flow.step('charge', ignore).then(() => flow.signal('go')), {
      limits: { largeBytes: 1, maxRunningBytes },
    });

    expect(await worker.status()).toBe(status);
  });

  it('does not block a run that has just ended', async () => {
    const worker = await activated((flow) => flow.step('charge', ignore), {
      limits: { largeBytes: 1, maxRunningBytes: 1_499 },
    });

    expect(await worker.status()).toBe('completed');
  });
});

describe('a step that has crashed two workers', () => {
  async function crashed(setup?: Setup) {
    const worker = await activated((flow, work) => (flow.onSignal('note', ignore), work('charge')), setup);
    for (let crashes = 0; crashes < 2; crashes++) await worker.crash().then(() => worker.activate());
    return worker;
  }

  it('is logged once for its backoff, and again if the stored wait is a sleep with the same due time', async () => {
    const worker = await crashed();
    await worker.activate();
    expect(worker.countLogs('backing off')).toBe(1);

    worker.replaced.record.waits = [{ command: 'sleep', name: 'nap', untilMs: worker.state.wakeMs }];
    await worker.activate();

    expect(worker.countLogs('backing off')).toBe(2);
  });

  it('delays a signal until the deadline of the workflow, which then follows the signal', async () => {
    const worker = await crashed({ options: { timeoutMs: 500 } });
    await worker.send(signal('note'));
    expect([(await worker.history()).slice(3), worker.state.wakeMs]).toEqual([[], 500]);

    await worker.activate(500);

    expect((await worker.history()).slice(3, 5)).toEqual(['signal', 'cancelled']);
  });
});

describe('a retry beside a running step', () => {
  const attemptsOf = (history: string[], name: string) => history.filter((entry) => entry === `attempt ${name}`).length;

  it('starts although it became due during a write', async () => {
    const worker = await activated((flow, work) =>
      flow.all([work('charge', RETRY), flow.signal('go').then(() => work('ship'))]),
    );
    await worker.fail('charge');
    const release = worker.holdWrites();
    await worker.send(signal('go'));
    await worker.advanceTo(110);
    await release();

    expect(attemptsOf(await worker.history(), 'charge')).toBe(2);
  });

  it('is sent on time if it is remote, although another step waits for a slot', async () => {
    const worker = await activated(
      (flow, work) =>
        flow.all([flow.step('charge', { topic: 'charges', input: 1 }, RETRY), work('ship'), work('mail')]),
      { stepConcurrency: 1 },
    );
    await worker.send({
      kind: 'step-done',
      payload: { run: 1, at: 0, attempt: 1, error: { name: 'Error', message: 'busy' } },
    });

    await worker.advanceTo(100);

    expect(attemptsOf(await worker.history(), 'charge')).toBe(2);
  });

  it('waits for a slot without polling', async () => {
    const worker = await activated((flow, work) => flow.all([work('charge', RETRY), work('ship')]), {
      stepConcurrency: 1,
    });
    await worker.fail('charge');
    await worker.advanceTo(200);
    expect(attemptsOf(await worker.history(), 'charge')).toBe(1);

    await worker.finish('ship');

    expect(attemptsOf(await worker.history(), 'charge')).toBe(2);
  });

  it('is left to the next worker during a shutdown', async () => {
    const worker = await activated((flow, work) => flow.all([work('charge', RETRY), work('ship')]));
    await worker.fail('charge');
    worker.state.activation!.drain();
    await worker.advanceTo(200);

    await worker.finish('ship');

    expect([attemptsOf(await worker.history(), 'charge'), worker.state]).toEqual([
      1,
      { activation: undefined, wakeMs: 100 },
    ]);
  });
});

describe('code that never waits', () => {
  it('receives a cancellation after 100 met conditions', async () => {
    const worker = await activated(async (flow) => {
      await flow.signal('go');
      for (let round = 0; round < 110; round++) await flow.condition('met', () => true);
    });

    await worker.send(signal('go'), CANCEL);

    expect([
      (await worker.history()).filter((entry) => entry === 'completed met').length,
      await worker.status(),
    ]).toEqual([100, 'cancelled']);
  });

  it('stores its publishes as it goes, and times out exactly at its deadline', async () => {
    const worker = await manualWorker(
      async (flow) => {
        for (let round = 0; round < 110; round++) await flow.publish('news', round);
      },
      { options: { timeoutMs: 100 } },
    );
    const release = worker.holdWrites();
    await worker.activate();
    await worker.advanceTo(100);

    await release();

    expect(await worker.status()).toBe('cancelled');
    expect(worker.calls.filter((call) => call === 'write').length).toBeGreaterThan(1);
  });
});

describe('after a store outage that the lease has outlasted', () => {
  /** The step "charge" is running, and calls may be queued until `calls.delayMs` is undefined. */
  async function waiting() {
    const calls: { mayExist: boolean; delayMs: number | undefined } = { mayExist: false, delayMs: 20 };
    const worker = await activated(chargeThenShip);
    vi.spyOn(worker.deps.topicCatchUp, 'mayExistFor').mockImplementation(() => calls.mayExist);
    vi.spyOn(worker.deps.topicCatchUp, 'check').mockImplementation(async () => calls.delayMs);
    calls.mayExist = true;
    await worker.activate();
    return { worker, calls };
  }

  it.each([
    ['nothing', [], ['completed charge', 'command ship', 'attempt ship']],
    ['a pause', [PAUSE], ['completed charge']],
  ])('a finished step waits for the queued calls, which bring %s', async (_, events, entries) => {
    const { worker, calls } = await waiting();
    await worker.finish('charge');
    expect(await worker.history()).toEqual(CHARGING);
    await worker.deliver(...events);
    calls.delayMs = undefined;

    await worker.advanceTo(20);

    expect(await worker.history()).toEqual([...CHARGING, ...entries]);
  });

  it('a termination does not wait for them, and aborts the step', async () => {
    const { worker } = await waiting();

    await worker.send(TERMINATE);

    expect([await worker.status(), worker.step('charge').signal.aborted]).toEqual(['terminated', true]);
  });

  it('a shutdown lets the step finish, and stores its result without advancing the code', async () => {
    const { worker } = await waiting();
    worker.state.activation!.drain();
    await worker.advanceTo(100);

    await worker.finish('charge');

    expect([await worker.history(), worker.state]).toEqual([
      [...CHARGING, 'completed charge'],
      { activation: undefined, wakeMs: 100 },
    ]);
  });
});

describe('a child that is run 900 ms late', () => {
  const parent = { name: 'order', id: 'p', run: 1, at: 0 };
  const sleeping: Code = (flow, work) => flow.sleep('nap', 100).then(() => work('ship'));
  const retrying: Code = (flow) =>
    flow.step('charge', ({ attempt }) => (attempt === 1 ? Promise.reject(new Error('busy')) : 1), RETRY);
  const handling: Code = (flow) => (flow.onSignal('note', ignore), flow.signal('never'));

  async function late(code: Code, untilMs: number, events = [signal('note')], record = {}) {
    const worker = await manualWorker(code, { record: { parent } });
    const { ancestorCancellations } = worker.deps;
    vi.spyOn(ancestorCancellations, 'needsCheck').mockImplementation(
      (_parent, _child, dueMs) => worker.clock.now() - dueMs > 500,
    );
    vi.spyOn(ancestorCancellations, 'delayedUntilMs').mockResolvedValue(untilMs);
    await worker.activate();
    await worker.deliver(...events);
    Object.assign(worker.replaced.record, record);
    await worker.activate(1_000);
    return worker;
  }

  describe.each<[string, Code, string]>([
    ['sleep', sleeping, 'completed nap'],
    ['retry', retrying, 'completed charge'],
    ['signal', handling, 'signal'],
  ])('with an overdue %s', (_, code, entry) => {
    it.each([
      [1_000, true],
      [1_001, false],
    ])(
      'waits for the cancellation of an ancestor until %i ms, and goes on at 1,000 ms: %s',
      async (untilMs, goesOn) => {
        expect((await (await late(code, untilMs)).history()).includes(entry)).toBe(goesOn);
      },
    );
  });

  it('does not wait if it is late because it was blocked', async () => {
    expect(await (await late(retrying, 2_000, [], { status: 'blocked' })).history()).toContain('completed charge');
  });

  it('does not wait with a sleep in the cleanup of its own cancellation', async () => {
    const worker = await late((flow) => flow.signal('go').catch(() => flow.sleep('nap', 100)), 5_000, [CANCEL]);

    await worker.activate(2_000);

    expect(await worker.history()).toContain('completed nap');
  });
});

it('a turn with 100 entries is stored before the code goes on', async () => {
  const worker = await activated((flow) => flow.all(Array.from({ length: 50 }, (_, n) => flow.publish('news', n))));

  expect([worker.calls.filter((call) => call === 'write').length, await worker.status()]).toEqual([2, 'completed']);
});

it('no further step starts once a remote step that cannot be sent has blocked the run', async () => {
  const worker = await activated((flow, work) =>
    flow.all([flow.step('charge', { topic: 'charges', input: 'x'.repeat(2 ** 20) }), work('ship')]),
  );

  expect(await worker.history()).toEqual(['command charge', 'command ship', 'failed charge']);
});

it('a step that awaits its reply times out beside a running step', async () => {
  const worker = await activated((flow, work) =>
    flow.all([flow.step('charge', { topic: 'charges', input: 1 }, { timeoutMs: 100 }), work('ship')]),
  );

  await worker.advanceTo(100);

  expect((await worker.history()).at(-1)).toBe('attempt-failed charge');
});

it.each<[string, Code, number]>([
  ['nothing', ignore, 0],
  ['a signal handler', (flow) => flow.onSignal('note', ignore), 1],
  ['a signal wait', (flow) => flow.signal('note'), 1],
])(
  'a sleep waits for the events on the topic only if one could end it first: it competes with %s',
  async (_, beside, count) => {
    const requestBarrier = vi.fn();
    const worker = await activated((flow, work) => (void beside(flow, work), flow.sleep('nap', 100)), {
      deps: { requestBarrier },
    });

    await worker.activate(100);

    expect([requestBarrier.mock.calls.length, await worker.status()]).toEqual([
      count,
      count === 0 ? 'completed' : 'running',
    ]);
  },
);

it.each<[string, (worker: ManualWorker) => unknown, number]>([
  ['nothing has changed', ignore, 1],
  ['the run has begun again with the same seed', ({ replaced }) => (replaced.record.runStartedMs = 1), 2],
  ['a run with another seed has taken the id', ({ replaced }) => (replaced.record.seed = 'other'), 2],
])('a worker continues its cached execution only if that is current: %s', async (_, change, replayCount) => {
  const code = vi.fn<Code>((flow) => flow.signal('go'));
  const worker = await activated(code, { deps: { executions: new ExecutionCache(1) } });
  change(worker);

  await worker.send(signal('go'));

  expect([await worker.status(), code.mock.calls.length]).toEqual(['completed', replayCount]);
});

describe('a transactional step', () => {
  async function inTransaction(commit = vi.fn(async () => undefined)) {
    const transaction = { tx: {}, commit: async () => undefined, rollback: async () => undefined };
    const effects = { name: 'orders', open: ignore, begin: ignore };
    const flows: Parameters<Code>[0][] = [];
    const worker = await manualWorker((flow, work) => (flows.push(flow), work('charge', { effects })));
    const { effectStores } = worker.deps;
    vi.spyOn(effectStores, 'begin').mockResolvedValue({ kind: 'begun', transaction });
    vi.spyOn(effectStores, 'commit').mockImplementation(commit);
    await worker.activate();
    return { worker, commit, flow: flows[0]! };
  }

  it('commits when its function returns', async () => {
    const { worker, commit } = await inTransaction();

    await worker.finish('charge');

    expect([commit.mock.calls.length, await worker.status()]).toEqual([1, 'completed']);
  });

  it('does not commit if its lease has expired unnoticed', async () => {
    const { worker, commit } = await inTransaction();
    vi.spyOn(worker.clock, 'now').mockReturnValue(2 ** 41);

    await expect(worker.finish('charge')).rejects.toMatchObject({ code: 'WORKFLOW_LEASE_LOST' });

    expect(commit).not.toHaveBeenCalled();
  });

  it('does not commit if it has called flow, because its result may lack the work of that call', async () => {
    const { worker, commit, flow } = await inTransaction();
    flow.random();

    await worker.finish('charge');

    expect([commit.mock.calls.length, await worker.status()]).toEqual([0, 'blocked']);
  });

  it('stays in doubt if the commit of its result is unknown', async () => {
    const commit = vi.fn(async () => undefined).mockRejectedValueOnce(new Error('socket closed'));
    const { worker } = await inTransaction(commit);

    await worker.finish('charge');

    expect(await worker.history()).toEqual([...CHARGING, 'attempt charge']);
  });
});

it('a met condition does not overtake the results of publishes that are already stored', async () => {
  const worker = await activated((flow) => {
    let count = 0;
    const publish = (n: number) => flow.publish('news', n).then(() => (count += 1));
    return flow.all([flow.condition('met', () => count > 0), ...Array.from({ length: 50 }, (_, n) => publish(n))]);
  });

  const results = (await worker.history()).filter((entry) => entry.startsWith('completed'));
  expect([results.length, results.at(-1)]).toEqual([51, 'completed met']);
});

it('code that never waits receives a cancellation that arrives long after its 100th condition', async () => {
  const worker: ManualWorker = await manualWorker(async (flow) => {
    for (let round = 0; round < 190; round++) {
      if (round === 110) void worker.deliver(CANCEL);
      await flow.condition('met', () => true);
    }
  });

  await worker.activate();

  expect(await worker.status()).toBe('cancelled');
});

it('a cancellation comes after all the signals before it, however many they are', async () => {
  const worker = await activated((flow) => (flow.onSignal('note', ignore), flow.signal('never')));

  await worker.send(...Array.from({ length: 102 }, () => signal('note')), CANCEL);

  expect((await worker.history()).indexOf('cancelled')).toBe(1 + 102);
});

it.each([
  ['a signal', signal('note'), 1],
  ['a request to retry now', createOperatorEvent('retry-now', 'now'), 2],
])('only an operator ends a backoff early: after %s', async (_, event, attemptCount) => {
  const worker = await activated((flow, work) => (flow.onSignal('note', ignore), work('charge', RETRY)));
  await worker.fail('charge');

  await worker.send(event);

  expect((await worker.history()).filter((entry) => entry === 'attempt charge')).toHaveLength(attemptCount);
});

it.each<[string, Code, string]>([
  ['a signal wait', (flow) => flow.signal('go', { timeoutMs: 100 }), 'payload'],
  [
    'a handler',
    async (flow) => {
      let received: unknown = 'nothing';
      flow.onSignal('go', (payload) => void (received = payload));
      await flow.sleep('nap', 100);
      return received;
    },
    'payload',
  ],
  ['a sleep with its name', (flow) => flow.sleep('go', 100).then(() => 'nothing'), 'nothing'],
  [
    'a condition with its name',
    (flow) => flow.condition('go', () => false, { timeoutMs: 100 }).then(() => 'nothing'),
    'nothing',
  ],
])(
  'a signal that arrives while a timer ends the run counts only if the code listens for it: the code has %s',
  async (_, code, result) => {
    const worker = await activated(code);
    const write = worker.memory.write.bind(worker.memory);
    const late = [signal('go', { payload: 'payload' })];
    worker.memory.write = async (key, given) => {
      if (given.change.status === 'completed') await worker.deliver(...late.splice(0));
      return write(key, given);
    };
    await worker.activate(100);

    if (result === 'payload') await worker.activate();

    expect((await worker.read()).record.result).toBe(result);
  },
);

it('a worker that is shutting down caches no execution', async () => {
  const executions = new ExecutionCache(1);
  const worker = await activated((flow, work) => work('charge').then(() => flow.signal('go')), {
    deps: { executions },
  });
  worker.state.activation!.drain();

  await worker.finish('charge');

  expect([(await worker.history()).at(-1), executions.take(KEY)]).toEqual(['command go', undefined]);
});

it('a worker does not continue its cached execution after another worker has advanced the run', async () => {
  const executions = new ExecutionCache(1);
  const worker = await activated((flow) => flow.signal('first').then(() => flow.signal('second')), {
    deps: { executions },
  });
  const stale = executions.take(KEY)!;
  await worker.send(signal('first'));
  executions.put(KEY, stale.execution, stale.known.writeVersion);

  await worker.send(signal('second'));

  expect(await worker.status()).toBe('completed');
});

it.each([
  ['wraps its function', false, 1],
  ['replaces its function', true, 0],
])(
  'a stubbed step opens its transaction only if the stub needs it: the stub %s',
  async (_, replacesFunction, count) => {
    const stubFor = () => Object.assign(() => 'stubbed', { replacesFunction });
    const effects = { name: 'orders', open: ignore, begin: ignore };
    const worker = await manualWorker((_flow, work) => work('charge', { effects }), { deps: { stubFor } });
    const reserveConnection = vi.spyOn(worker.deps.effectStores, 'reserveConnection');
    reserveConnection.mockReturnValue(new Promise(ignore));

    await worker.activate();

    expect(reserveConnection).toHaveBeenCalledTimes(count);
  },
);

it('a run that recovers from a crash starts no retry before a cancellation that is waiting', async () => {
  const worker = await activated((flow, work) => flow.all([work('charge', RETRY), work('ship')]));
  await worker.fail('charge');
  await worker.crash();
  await worker.deliver(CANCEL);

  await worker.activate(100);

  expect((await worker.history()).filter((entry) => entry === 'attempt charge')).toHaveLength(1);
});

it('changed code blocks a run at once, although its step is backing off after crashes', async () => {
  let isChanged = false;
  const worker = await activated((flow, work) =>
    flow.all([work('charge'), flow.sleep(isChanged ? 'other' : 'nap', 50_000)]),
  );
  for (let crashes = 0; crashes < 2; crashes++) await worker.crash().then(() => worker.activate());
  expect([await worker.status(), worker.countLogs('backing off')]).toEqual(['running', 1]);
  isChanged = true;

  await worker.activate();

  expect(await worker.status()).toBe('blocked');
});

it('a bug that a cancellation reveals blocks a run at once, although its step is backing off after crashes', async () => {
  const worker = await activated((flow, work) =>
    flow.all([work('charge', { compensate: ignore }), flow.signal('go').catch(() => flow.sleep('', 1))]),
  );
  for (let crashes = 0; crashes < 2; crashes++) await worker.crash().then(() => worker.activate());
  expect([await worker.status(), worker.countLogs('backing off')]).toEqual(['running', 1]);

  await worker.send(CANCEL);

  expect(await worker.status()).toBe('blocked');
});

it('a workflow times out exactly at its deadline while a step runs', async () => {
  const worker = await activated(chargeThenShip, { options: { timeoutMs: 100 } });

  await worker.advanceTo(100);

  expect(worker.step('charge').signal.aborted).toBe(true);
});
