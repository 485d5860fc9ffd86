// A deadline with a grace period is a bound, whatever the code catches.
import { days, hours, minutes, poison, topic, type Plugin } from 'pulsework';
import { replayHistory } from 'pulsework/testing';
import { Workflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { main } from '../../support/workflow/deploys.js';
import { withCleanup } from '../../support/workflow/fleet-tools.js';
import { codeOf } from '../../support/workflow/ledger-workflow.js';
import { startInKit } from '../../support/workflow/started-in-kit.js';

const ignore = (): void => undefined;
const BOUND = { timeoutMs: minutes(3), graceMs: minutes(1) };
const charge = (flow: ExtendedFlow) => flow.step('charge', ignore, { compensate: ignore });
const never = (): Promise<never> => new Promise(ignore);

type Code = (flow: ExtendedFlow) => Promise<unknown>;

const BOUNDED = {
  workflow: (code: Code, bound: object) => main(code, bound),
  scope: (code: Code, bound: object) => main((flow) => flow.scope('all', () => code(flow), bound)),
};

async function pollForEver(flow: ExtendedFlow): Promise<never> {
  await charge(flow);
  for (;;) await flow.sleep('pause', minutes(30)).catch(ignore);
}

for (const [subject, bounded] of Object.entries(BOUNDED)) {
  it(`a ${subject} that catches every error is compensated and ends with its grace period`, async () => {
    const workflow = bounded(pollForEver, BOUND);
    await using run = await startInKit([workflow]);

    expect(await run.endAfter(days(1))).toMatchObject({ afterMs: minutes(4), code: 'WORKFLOW_TIMED_OUT' });
    expect(run.test.steps).toEqual(['charge', 'undo charge']);
    await replayHistory(workflow, await run.test.history('main', 'A'));
  });

  it(`a ${subject} cleans up during its grace period, and starts nothing after it`, async () => {
    const cleanUp = async (flow: ExtendedFlow): Promise<void> => {
      await flow.step('early', ignore);
      await flow.sleep('pause', minutes(2)).catch(ignore);
      await flow.step('late', ignore).catch(ignore);
      await flow.publish('out', 'late');
    };
    await using run = await startInKit([
      bounded((flow) => withCleanup(flow.signal('never'), () => cleanUp(flow)), BOUND),
    ]);

    expect(await run.endAfter(days(1))).toMatchObject({ afterMs: minutes(4) });
    expect([run.test.steps, await run.test.published('out')]).toEqual([['early'], []]);
  });

  it(`a ${subject} with a grace period of 0 runs no cleanup`, async () => {
    const code: Code = (flow) => flow.signal('never').catch(() => flow.publish('out', 'late'));
    await using run = await startInKit([bounded(code, { ...BOUND, graceMs: 0 })]);

    expect(await run.endAfter(hours(1))).toMatchObject({ afterMs: minutes(3) });
    expect(await run.test.published('out')).toEqual([]);
  });

  it(`a ${subject} does not wait past its grace period for a step that ignores its signal`, async () => {
    await using run = await startInKit([bounded((flow) => flow.step('hang', never), BOUND)]);

    expect((await run.endAfter(minutes(10))).afterMs).toBeLessThanOrEqual(minutes(4));
  });

  it(`a ${subject} waits past its grace period for a running step that has a compensation`, async () => {
    const code: Code = (flow) => flow.step('charge', () => run.pause(minutes(6)), { compensate: ignore });
    await using run = await startInKit([bounded((flow) => flow.sleep('first', 1).then(() => code(flow)), BOUND)]);

    expect(await run.endAfter(minutes(10))).toMatchObject({ afterMs: minutes(6) + 1 });
    expect(run.test.steps).toEqual(['charge', 'undo charge']);
  });

  it(`a ${subject} without a grace period warns once if its code runs on, and not for a short cleanup`, async () => {
    const { timeoutMs } = BOUND;
    await using endless = await startInKit([bounded(pollForEver, { timeoutMs })]);
    await endless.test.advanceBy(hours(5));
    expect(endless.logs.filter((line) => line.includes('"graceMs"'))).toHaveLength(1);

    const code: Code = (flow) => withCleanup(flow.signal('never'), () => flow.sleep('cleanup', minutes(1)));
    await using brief = await startInKit([bounded(code, { timeoutMs })]);
    await brief.test.advanceBy(hours(5));
    expect(brief.logs.filter((line) => line.includes('"graceMs"'))).toEqual([]);
  });

  it(`a ${subject} that ignored a cancellation still ends with its grace period`, async () => {
    await using run = await startInKit([bounded(pollForEver, BOUND)]);
    await run.test.cancel('main', 'A');

    expect(await run.endAfter(hours(1))).toMatchObject({ afterMs: minutes(4) });
  });

  it.each<[string, Code]>([
    ['a signal', (flow) => flow.signal('never', { timeoutMs: minutes(1) })],
    ['a reply', (flow) => flow.step('ask', { topic: 'unanswered', input: null })],
  ])(`a ${subject} that awaits %s ends by its grace period while the broker is down`, async (_what, code) => {
    let isDown = false;
    const outage: Plugin = {
      name: 'outage',
      aroundPublish: (request, next) => (isDown ? run.pause(minutes(20)).then(() => next(request)) : next(request)),
    };
    await using run = await startInKit([bounded(code, BOUND)], { plugins: [outage] });
    isDown = true;
    await run.test.advanceBy(minutes(10));
    isDown = false;
    const { afterMs, code: errorCode } = await run.endAfter(hours(1));

    expect(afterMs).toBeLessThanOrEqual(minutes(4));
    expect(errorCode).toBe('WORKFLOW_TIMED_OUT');
  });

  it(`a ${subject} whose step keeps crashing the worker is compensated by the end of its grace period`, async () => {
    const code: Code = (flow) => charge(flow).then(() => flow.step('crash', never, { onExhausted: 'fail' }));
    const workflow = bounded(code, { timeoutMs: minutes(55), graceMs: minutes(1) });
    await using run = await startInKit([workflow]);
    for (let crashes = 0; !run.test.steps.includes('undo charge') && crashes < 30; crashes++) {
      const started = run.test.steps.length;
      run.test.kill();
      await run.test.restart();
      while (run.test.steps.length === started) await run.test.advanceBy(10_000);
    }

    expect((await run.endAfter(0)).afterMs).toBe(minutes(56));
    await replayHistory(workflow, await run.test.history('main', 'A'));
  });

  it(`a ${subject} does not restart an interrupted step after its grace period`, async () => {
    await using run = await startInKit([bounded((flow) => flow.step('crash', never), BOUND)]);
    run.test.kill();
    await run.test.advanceBy(minutes(10));
    await run.test.restart();

    expect(await run.endAfter(0)).toMatchObject({ code: 'WORKFLOW_TIMED_OUT' });
    expect(run.test.steps).toEqual(['crash']);
  });

  it.each<[string, Code]>([
    ['the timeout', (flow) => flow.signal('never')],
    ['an earlier error', (flow) => flow.step('fail', () => poison('no'))],
  ])(`a ${subject} that fails with %s awaits a rerun only until its grace period ends`, async (_what, fail) => {
    const workflow = bounded((flow) => flow.all([flow.step('hang', never, { onCancel: 'rerun' }), fail(flow)]), BOUND);
    await using run = await startInKit([workflow]);

    expect(await run.endAfter(minutes(10))).toMatchObject({ afterMs: minutes(4) });
    await replayHistory(workflow, await run.test.history('main', 'A'));
  });

  it(`a ${subject} that only publishes ends with its grace period`, async () => {
    let count = 0;
    const slow = topic('out', { payload: z.null().refine(() => run.pause(minutes(1)).then(() => true)) });
    const code: Code = async (flow) => {
      await flow.sleep('first', 1);
      while (++count < 20) await flow.publish(slow, null).catch(ignore);
    };
    await using run = await startInKit([bounded(code, BOUND)]);

    expect(await run.endAfter(minutes(30))).toMatchObject({ afterMs: minutes(4) + 1 });
  });
}

it('the end of a grace period does not interrupt a step that the timeout has made run again', async () => {
  const charging = ({ signal }: { signal: AbortSignal }): Promise<void> =>
    new Promise((resolve, reject) => {
      signal.addEventListener('abort', () => reject(new Error('aborted')));
      void run.pause(minutes(5)).then(resolve);
    });
  const code: Code = (flow) =>
    flow.sleep('first', 1).then(() => flow.step('charge', charging, { compensate: ignore, onCancel: 'rerun' }));
  await using run = await startInKit([main(code, BOUND)]);

  expect(await run.endAfter(minutes(20))).toMatchObject({ afterMs: minutes(9) });
  expect(run.test.steps).toEqual(['charge', 'charge', 'undo charge']);
});

it('a scope that has timed out does not restart its abandoned step after a crash', async () => {
  const code = main(async (flow) => {
    await flow.scope('all', () => flow.step('crash', never), BOUND).catch(ignore);
    await flow.sleep('later', hours(1));
  });
  await using run = await startInKit([code]);
  await run.test.advanceBy(minutes(10));
  run.test.kill();
  await run.test.restart();

  expect(await run.endAfter(hours(1))).toMatchObject({ status: 'completed' });
  expect(run.test.steps).toEqual(['crash']);
  await replayHistory(code, await run.test.history('main', 'A'));
});

it('a failed workflow awaits the step of a scope only until the grace period of that scope ends', async () => {
  const code = main((flow) =>
    flow.all([flow.scope('all', () => flow.step('hang', never), BOUND), flow.step('fail', () => poison('no'))]),
  );
  await using run = await startInKit([code]);

  expect(await run.endAfter(minutes(10))).toMatchObject({ code: 'WORKFLOW_STEP_FAILED', afterMs: minutes(4) });
  await replayHistory(code, await run.test.history('main', 'A'));
});

it.each(['completed', 'failed'])(
  'a %s workflow does not await the abandoned step of a scope with a grace period that ended early',
  async (status) => {
    const code = main(async (flow) => {
      const giveUp = () => flow.scope('attempt', () => flow.step('hang', never), { timeoutMs: 100 }).catch(ignore);
      await flow.scope('all', giveUp, BOUND);
      if (status === 'failed') throw flow.failure('no');
    });
    await using run = await startInKit([code]);

    expect(await run.endAfter(minutes(10))).toMatchObject({ status, afterMs: 100 });
    await replayHistory(code, await run.test.history('main', 'A'));
  },
);

it('a scope keeps its deadline if its first call receives the cancellation of the workflow', async () => {
  const code = main(async (flow) => {
    await flow.sleep('first', 1);
    await flow.step('slow', () => run.pause(minutes(1) - 1));
    const poll = async (): Promise<never> => {
      for (;;) await flow.sleep('pause', minutes(30)).catch(ignore);
    };
    await flow.scope('all', poll, BOUND);
  });
  await using run = await startInKit([code]);
  await run.test.advanceBy(10);
  await run.test.cancel('main', 'A');

  expect(await run.endAfter(hours(1))).toMatchObject({ afterMs: minutes(5) });
});

it('the test kit advances to the end of the grace period of a workflow class', async () => {
  @Workflow('main', { version: 1, input: z.null(), ...BOUND })
  class Stubborn {
    async run(flow: ExtendedFlow): Promise<never> {
      for (;;) await flow.step('ask', { topic: 'unanswered', input: null }).catch(ignore);
    }
  }
  await using run = await startInKit([Stubborn]);

  await expect(run.test.result('main', 'A')).rejects.toMatchObject({ cause: { code: 'WORKFLOW_TIMED_OUT' } });
  expect(await run.endAfter(0)).toMatchObject({ status: 'cancelled', afterMs: minutes(4) });
});

it('a grace period needs a timeout', async () => {
  await expect(startInKit([main(never, { graceMs: 1 })])).rejects.toThrow('"graceMs" needs "timeoutMs"');
  await using run = await startInKit([BOUNDED.scope(never, { graceMs: 1 })]);

  expect((await run.endAfter(1)).message).toContain('"graceMs" needs "timeoutMs"');
});

it('a deploy may add or remove the grace period of a scope that has timed out', async () => {
  const [bounded, unbounded] = [BOUND, { timeoutMs: BOUND.timeoutMs }].map((bound) =>
    BOUNDED.scope(pollForEver, bound),
  );
  for (const [before, after] of [
    [bounded!, unbounded!],
    [unbounded!, bounded!],
  ] as const) {
    await using run = await startInKit([before]);
    await run.test.advanceBy(hours(1));

    await expect(replayHistory(after, await run.test.history('main', 'A'))).resolves.toBeUndefined();
  }
});

it('a retry keeps the end of a grace period', async () => {
  const code = main(async (flow) => {
    const outcome = await flow.scope('poll', () => pollForEver(flow), BOUND).catch(codeOf);
    return flow.step('report', () => (flow.run === 1 ? poison('down') : outcome));
  });
  await using run = await startInKit([code]);
  await run.test.advanceBy(hours(1));
  await run.test.retry('main', 'A');

  expect(await run.endAfter(1)).toMatchObject({ result: 'WORKFLOW_TIMED_OUT' });
  expect(run.test.steps).toEqual(['charge', 'undo charge', 'report', 'report']);
});

it('a nested scope rejects as cancelled when an outer deadline passes', async () => {
  const code = main(async (flow) => {
    let inner: unknown;
    const nested = () => flow.scope('inner', () => flow.signal('never'), { timeoutMs: hours(1) });
    const outer = flow.scope('outer', () => nested().catch((error: unknown) => (inner = codeOf(error))), {
      timeoutMs: 5,
    });
    return [await outer.catch(codeOf), inner];
  });
  await using run = await startInKit([code]);

  expect((await run.endAfter(10)).result).toEqual(['WORKFLOW_TIMED_OUT', 'WORKFLOW_SCOPE_CANCELLED']);
});

const CALLS: Readonly<Record<string, Code>> = {
  step: (flow) => flow.step('late', ignore),
  scope: (flow) => flow.scope('late', () => flow.step('late', ignore)),
  continueAsNew: (flow) => flow.continueAsNew(null),
};

it.each(Object.keys(CALLS))('flow.%s rejects in an ended scope, which releases a lock', async (name) => {
  const code = main(async (flow) => {
    let lock: Promise<unknown> = flow.sleep('holder', 100);
    await flow.scope('impatient', () => (lock = lock.then(() => CALLS[name]!(flow))), { timeoutMs: 5 }).catch(ignore);
    return lock.catch(codeOf);
  });
  await using run = await startInKit([code]);

  expect((await run.endAfter(200)).result).toBe('WORKFLOW_SCOPE_CANCELLED');
  expect(run.test.steps).toEqual([]);
});

it('a later call in an ended scope still rejects after a loop in that scope was halted', async () => {
  const code = main(async (flow) => {
    let lock: Promise<unknown> = flow.sleep('holder', 100);
    const contend = () => {
      lock = lock.then(() => flow.step('late', ignore));
      return pollForEver(flow);
    };
    await flow.scope('impatient', contend, { timeoutMs: 5, graceMs: 0 }).catch(ignore);
    return lock.catch(codeOf);
  });
  await using run = await startInKit([code]);

  expect((await run.endAfter(200)).result).toBe('WORKFLOW_SCOPE_CANCELLED');
});

it.each([
  { end: 'timeout', publishes: 1, graceMs: undefined },
  { end: 'timeout', publishes: 1, graceMs: 0 },
  { end: 'timeout', publishes: 110, graceMs: undefined },
  { end: 'cancellation', publishes: 110, graceMs: undefined },
])(
  'the $end of a queued retry compensates its kept steps, with $publishes publishes and graceMs $graceMs',
  async ({ end, publishes, graceMs }) => {
    const code: Code = async (flow) => {
      await flow.step('quote', ignore);
      for (let n = 0; n < publishes; n++) await flow.publish('out', n);
      await charge(flow);
      await flow.sleep('pause', days(1));
    };
    const job = main(code, { timeoutMs: hours(1), graceMs, limits: { rate: { limit: 1, perMs: days(1) } } });
    await using run = await startInKit(job);
    await run.test.workflows.terminate('main', 'A');
    await run.test.settled();
    await run.test.retry('main', 'A');
    if (end === 'cancellation') await run.test.cancel('main', 'A');
    await run.test.advanceBy(hours(1));

    expect((await run.test.describe('main', 'A'))?.status).toBe('cancelled');
    expect(run.test.steps).toEqual(['quote', 'charge', 'undo charge']);
    expect(await run.test.published('out')).toHaveLength(publishes);
  },
);

it('a retry that is past its timeout records a kept publish once, although its turn has a new publish', async () => {
  let isFixed = false;
  const code: Code = async (flow) => {
    await flow.step('quote', ignore);
    const publishing = flow.publish('out', 1);
    if (isFixed) void flow.publish('audit', 1);
    await publishing;
    await charge(flow);
    await flow.sleep('pause', days(1));
  };
  const job = main(code, { timeoutMs: hours(1), graceMs: 0, limits: { rate: { limit: 1, perMs: days(1) } } });
  await using run = await startInKit(job);
  await run.test.workflows.terminate('main', 'A');
  await run.test.settled();
  isFixed = true;
  await run.test.retry('main', 'A');
  await run.test.advanceBy(hours(1));

  const { journal } = await run.test.history('main', 'A');
  const completedCommands = journal.flatMap((entry) => (entry.kind === 'completed' ? [entry.at] : []));
  expect(completedCommands).toEqual([...new Set(completedCommands)]);
  expect(run.test.steps).toEqual(['quote', 'charge', 'undo charge']);
  expect(await run.test.published('audit')).toHaveLength(1);
});
