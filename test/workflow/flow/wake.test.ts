// `workflows.wake` ends or moves a sleep or a delayed start.
import { days, hours, minutes, poison, seconds } from 'pulsework';
import { replayHistory, testFleet, testWorkflow, type WorkflowTest } from 'pulsework/testing';
import {
  Workflow,
  defineWorkflow,
  memoryWorkflowStore,
  type ExtendedFlow,
  type WorkflowOptions,
} from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { buildWorkflowSpans } from '../../../src/tools/operations/workflows/spans.js';
import { gate } from '../../support/workflow/fleet-tools.js';
import { testCodec } from '../../support/workflow/test-codec.js';

const START = { start: true } as const;

@Workflow('trial', { version: 1, input: z.null() })
class Trial {
  async run(flow: ExtendedFlow<Trial>): Promise<number> {
    await flow.sleep('trial-period', days(14));
    await flow.step('bill', () => null);
    return flow.now();
  }
}

function job(run: (flow: ExtendedFlow) => Promise<unknown>, options: Partial<WorkflowOptions> = {}) {
  return defineWorkflow({ name: 'job', version: 1, input: z.null(), ...options, run });
}

async function started(definition: Parameters<typeof testWorkflow>[0], name = 'job', delayMs?: number) {
  const test = await testWorkflow(definition);
  const zeroMs = test.clock.now();
  const after = (ms: number): Date => new Date(zeroMs + ms);
  await test.start(name, { id: 'a', input: null, startAt: delayMs === undefined ? undefined : after(delayMs) });
  return Object.assign(test, { zeroMs, after });
}

async function statusOf(test: WorkflowTest, name = 'job'): Promise<string | undefined> {
  return (await test.describe(name, 'a'))?.status;
}

function refusal(text: string): object {
  return { code: 'ILLEGAL_STATE', message: expect.stringContaining(text) };
}

describe('a sleep', () => {
  it('ends at once, and the history records that', async () => {
    await using test = await started(Trial, 'trial');
    await test.advanceBy(days(1));

    expect(await test.wake(Trial, 'a', 'trial-period')).toBe(true);

    expect(await test.describe(Trial, 'a')).toMatchObject({ status: 'completed', result: test.zeroMs + days(1) });
    expect(await test.workflows.handle(Trial, 'a').timeline()).toMatch(/sleep "trial-period" +woken\n/);
    const history = await test.history(Trial, 'a');
    expect(buildWorkflowSpans(history)).toContainEqual(
      expect.objectContaining({ name: 'trial-period woken', startMs: test.zeroMs + days(1) }),
    );
    await replayHistory(Trial, history);
  });

  it.for([3, 30])('moves to day %i, also through a restart', async (day) => {
    await using test = await started(Trial, 'trial');

    await test.wake(Trial, 'a', 'trial-period', { until: test.after(days(day)) });
    expect((await test.describe(Trial, 'a'))?.waits).toMatchObject([{ untilMs: test.zeroMs + days(day) }]);
    test.kill();
    await test.restart();

    expect(await test.result(Trial, 'a')).toBe(test.zeroMs + days(day));
    const timeline = await test.workflows.handle(Trial, 'a').timeline();
    expect(timeline).toContain(`moved to ${test.after(days(day)).toISOString()}`);
    expect(timeline).not.toContain('late');
  });

  it('can return to an earlier time, but not through a repeated eventId', async () => {
    await using test = await started(Trial, 'trial');
    const move = (day: number, eventId?: string) =>
      test.wake(Trial, 'a', 'trial-period', { until: test.after(days(day)), eventId });

    expect([await move(20, 'first'), await move(30), await move(30)]).toEqual([true, true, false]);
    expect([await move(20), await move(25), await move(20, 'first')]).toEqual([true, true, false]);

    expect(await test.result(Trial, 'a')).toBe(test.zeroMs + days(25));
  });

  it('ignores a repeat after the end of its run', async () => {
    await using test = await started(Trial, 'trial');
    await test.wake(Trial, 'a', 'trial-period');
    const history = await test.history(Trial, 'a');

    expect(await test.wake(Trial, 'a', 'trial-period')).toBe(false);

    expect(await test.history(Trial, 'a')).toEqual(history);
    const later = test.wake(Trial, 'a', 'trial-period', { until: test.after(days(30)) });
    await expect(later).rejects.toMatchObject(refusal('has already ended (completed)'));
  });

  it('is woken in each branch that has its name, also behind 100 other waits', async () => {
    await using test = await started(
      job(async (flow) => {
        const others = Array.from({ length: 100 }, () => flow.sleep('other', days(2)));
        await flow.all([flow.sleep('nap', days(1)), flow.sleep('nap', days(3))]);
        await flow.step('after', () => null);
        await flow.all(others);
      }),
    );

    await test.wake('job', 'a', 'nap');

    expect(test.steps).toEqual(['after']);
    expect(await statusOf(test)).toBe('running');
  });

  it('does not extend the timeout of its workflow', async () => {
    await using test = await started(job((flow) => flow.sleep('nap', hours(1)), { timeoutMs: hours(2) }));

    await test.wake('job', 'a', 'nap', { until: test.after(hours(3)) });

    expect(await test.ended('job', 'a')).toMatchObject({ status: 'cancelled', endedMs: test.zeroMs + hours(2) });
  });
});

describe.for([
  {
    loop: 'a loop',
    run: async (flow: ExtendedFlow): Promise<void> => {
      for (;;) {
        await flow.sleep('month', days(30));
        await flow.step('bill', () => null);
      }
    },
  },
  {
    loop: 'a loop by continueAsNew',
    run: async (flow: ExtendedFlow): Promise<void> => {
      await flow.sleep('month', days(30));
      await flow.step('bill', () => null);
      return flow.continueAsNew(null);
    },
  },
])('$loop', ({ run }) => {
  it('refuses a repeat that would wake its next round', async () => {
    await using test = await started(job(run));
    await test.wake('job', 'a', 'month');

    await expect(test.wake('job', 'a', 'month')).rejects.toMatchObject(refusal('pass a new "eventId"'));

    expect(test.steps).toEqual(['bill']);
  });

  it('wakes one round for each eventId', async () => {
    await using test = await started(job(run));
    const answers: boolean[] = [];

    for (const eventId of ['1', '1', '1', '2', '1', '2']) {
      answers.push(await test.wake('job', 'a', 'month', { eventId }));
    }

    expect(answers).toEqual([true, false, false, true, false, false]);
    await expect(test.wake('job', 'a', 'month')).rejects.toMatchObject(refusal('sleeps there again'));
    expect(test.steps).toEqual(['bill', 'bill']);
  });

  it('needs no eventId for its first wake, and can move that sleep again', async () => {
    await using test = await started(job(run));
    await test.advanceBy(days(31));

    await test.wake('job', 'a', 'month', { until: test.after(days(90)) });
    await test.wake('job', 'a', 'month');

    expect(test.steps).toEqual(['bill', 'bill']);
  });
});

describe('a wake is refused', () => {
  it('for a wrong name, a missing workflow and a start that is not delayed', async () => {
    await using test = await started(Trial, 'trial');

    await expect(test.wake(Trial, 'a', 'trail')).rejects.toMatchObject(
      refusal('does not sleep at "trail"; it waits for sleep "trial-period"'),
    );
    await expect(test.wake(Trial, 'a', START)).rejects.toMatchObject(refusal('does not wait for a start time'));
    await expect(test.wake(Trial, 'b', 'trial-period')).rejects.toMatchObject({ code: 'WORKFLOW_NOT_FOUND' });
  });

  it.for([
    { sleep: undefined, options: {}, text: '"sleep" must be the name of a sleep' },
    { sleep: 'trial-period', options: { until: days(1) }, text: 'a valid Date' },
    { sleep: 'trial-period', options: { untill: new Date() }, text: 'untill' },
    { sleep: 'trial-period', options: { eventId: '' }, text: 'eventId' },
  ])('for invalid arguments: $text', async ({ sleep, options, text }) => {
    await using test = await started(Trial, 'trial');

    await expect(test.wake(Trial, 'a', sleep as never, options as never)).rejects.toThrow(text);
  });

  it('for a sleep that has lost a race, has ended or has not begun', async () => {
    await using test = await started(
      job(async (flow) => {
        await flow.sleep('ended', 1);
        await flow.race({ go: flow.signal('go'), late: flow.sleep('lost', days(1)) });
        await flow.signal('next');
        await flow.sleep('later', days(1));
      }),
    );
    await test.advanceBy(seconds(1));
    await test.signal('job', 'a', 'go');

    for (const sleep of ['ended', 'lost', 'later', 'next']) {
      await expect(test.wake('job', 'a', sleep), sleep).rejects.toMatchObject(refusal('does not sleep at'));
    }
  });

  it('for the timer of a scope, but not for a sleep with a similar name', async () => {
    await using test = await started(
      job((flow) => flow.scope('pay', () => flow.sleep('deadline of offer', hours(1)), { timeoutMs: days(1) })),
    );

    await expect(test.wake('job', 'a', 'deadline of pay')).rejects.toMatchObject(refusal('the timer of a scope'));
    await test.wake('job', 'a', 'deadline of offer');

    expect(await statusOf(test)).toBe('completed');
  });

  it('for a blocked run', async () => {
    await using test = await started(job((flow) => flow.race({ a: flow.sleep('nap', days(1)), b: flow.signal('go') })));
    await test.restart(job((flow) => flow.signal('go')));
    await test.signal('job', 'a', 'go');
    expect(await statusOf(test)).toBe('blocked');

    await expect(test.wake('job', 'a', 'nap')).rejects.toMatchObject(refusal('is blocked'));
  });

  it('while a step runs in another branch, and accepted after it', async () => {
    const { opened, open } = gate();
    const busy = job((flow) => flow.all([flow.sleep('nap', days(1)), flow.step('work', () => opened)]));
    await using test = await started(busy);

    await expect(test.wake('job', 'a', 'nap')).rejects.toMatchObject(refusal('try again after that step'));
    open();
    await test.wake('job', 'a', 'nap');

    expect(await statusOf(test)).toBe('completed');
  });
});

describe('with other commands', () => {
  it('a paused run stays paused, and keeps the extension of its timeout', async () => {
    const run = async (flow: ExtendedFlow): Promise<void> => {
      await flow.sleep('nap', hours(1));
      await flow.step('work', () => null);
      await flow.sleep('rest', minutes(30));
    };
    await using test = await started(job(run, { timeoutMs: hours(2) }));
    await test.workflows.pause('job', 'a');
    await test.advanceBy(hours(5));

    await test.wake('job', 'a', 'nap');
    await test.advanceBy(hours(1));
    expect(test.steps).toEqual([]);
    await test.workflows.unpause('job', 'a');

    expect(await test.ended('job', 'a')).toMatchObject({ status: 'completed' });
  });

  it.for([
    { first: 'cancel', record: { status: 'cancelled' } },
    { first: 'signal', record: { status: 'completed', result: { winner: 'go' } } },
  ])('an unread $first goes before the wake', async ({ first, record }) => {
    await using test = await started(
      job((flow) => flow.race({ nap: flow.sleep('nap', days(1)), go: flow.signal('go') })),
    );
    await test.workflows.pause('job', 'a');
    await (first === 'cancel' ? test.cancel('job', 'a') : test.signal('job', 'a', 'go'));

    await test.wake('job', 'a', 'nap');
    await test.workflows.unpause('job', 'a');

    expect(await test.ended('job', 'a')).toMatchObject(record);
  });

  it('a stuck run wakes its other branch, and stays stuck', async () => {
    const fail = (): never => {
      throw new Error('no answer');
    };
    await using test = await started(
      job((flow) =>
        flow.all([
          flow.step('held', fail, { redelivery: { maxDeliveries: 1 }, onExhausted: 'hold' }),
          flow.sleep('nap', days(1)).then(() => flow.step('after', () => null)),
        ]),
      ),
    );
    const { error } = (await test.describe('job', 'a'))!;

    await test.wake('job', 'a', 'nap');

    expect(test.steps).toEqual(['held', 'after']);
    expect(await test.describe('job', 'a')).toMatchObject({ status: 'stuck', error });
  });

  it('each retry keeps the time to which a sleep was moved, and a new eventId can move it', async () => {
    await using test = await started(Trial, 'trial');
    const waitsAfterRetry = async (): Promise<unknown> => {
      await test.advanceBy(days(1));
      await test.workflows.terminate(Trial, 'a');
      await test.retry(Trial, 'a');
      await test.settled();
      return (await test.describe(Trial, 'a'))?.waits;
    };
    await test.wake(Trial, 'a', 'trial-period', { until: test.after(days(30)) });

    expect(await waitsAfterRetry()).toMatchObject([{ untilMs: test.zeroMs + days(30) }]);
    expect(await waitsAfterRetry()).toMatchObject([{ untilMs: test.zeroMs + days(30) }]);
    await test.wake(Trial, 'a', 'trial-period', { until: test.after(days(40)), eventId: 'after-retry' });
    expect(await waitsAfterRetry()).toMatchObject([{ untilMs: test.zeroMs + days(40) }]);

    expect(await test.result(Trial, 'a')).toBe(test.zeroMs + days(40));
    await replayHistory(Trial, await test.history(Trial, 'a'));
  });

  it('a retry from an earlier step starts a moved sleep again', async () => {
    await using test = await started(
      job(async (flow) => {
        await flow.step('welcome', () => null);
        await flow.sleep('nap', days(14));
      }),
    );
    await test.wake('job', 'a', 'nap', { until: test.after(days(30)) });
    await test.workflows.terminate('job', 'a');

    await test.retry('job', 'a', { from: 'welcome' });
    await test.settled();

    expect((await test.describe('job', 'a'))?.waits).toMatchObject([{ untilMs: test.zeroMs + days(14) }]);
  });

  it('a retry and a fork keep a woken sleep', async () => {
    let isBroken = true;
    await using test = await started(
      job(async (flow) => {
        await flow.sleep('nap', days(1));
        await flow.step('work', () => (isBroken ? poison('broken') : null));
      }),
    );
    await test.wake('job', 'a', 'nap');
    expect(await statusOf(test)).toBe('failed');
    isBroken = false;

    await test.retry('job', 'a');
    await test.settled();
    await test.fork('job', 'a', { id: 'b', from: 'work' });
    await test.settled();

    expect(await test.workflows.list({ name: 'job', status: 'completed' })).toHaveLength(2);
  });
});

describe('a delayed start', () => {
  const stamp = job(
    async (flow) => {
      const beganMs = flow.now();
      await flow.sleep('work', minutes(30));
      return { beganMs, run: flow.run };
    },
    { timeoutMs: hours(1) },
  );

  it.for([0, 3, 30])('moves to day %i, and its timeout counts from then', async (day) => {
    await using test = await started(stamp, 'job', days(10));
    const options = day === 0 ? {} : { until: test.after(days(day)) };

    expect(await test.wake('job', 'a', START, options)).toBe(true);
    expect(await test.wake('job', 'a', START, options)).toBe(false);

    expect(await test.result('job', 'a')).toEqual({ beganMs: test.zeroMs + days(day), run: 1 });
    expect(await test.workflows.handle('job', 'a').timeline()).toMatch(day === 0 ? /start +woken/ : /start +moved to/);
  });

  it('times out an hour after it was woken', async () => {
    await using test = await started(
      job((flow) => flow.sleep('nap', days(1)), { timeoutMs: hours(1) }),
      'job',
      days(10),
    );

    await test.wake('job', 'a', START);

    expect(await test.ended('job', 'a')).toMatchObject({ status: 'cancelled', endedMs: test.zeroMs + hours(1) });
  });

  it('still waits for its limit, and cannot be moved in that queue', async () => {
    const limited = job((flow) => flow.signal('go'), { limits: { concurrency: 1 } });
    await using test = await started(limited, 'job', days(10));
    await test.start('job', { id: 'first', input: null });

    await test.wake('job', 'a', START);
    await test.advanceBy(seconds(5));
    expect((await test.describe('job', 'a'))?.waits).toMatchObject([{ limiter: expect.any(String) }]);
    const move = test.wake('job', 'a', START, { until: test.after(days(20)) });
    await expect(move).rejects.toMatchObject(refusal('does not wait for a start time'));
    for (const id of ['a', 'first']) await test.signal('job', id, 'go');
    await test.advanceBy(seconds(5));

    expect(await statusOf(test)).toBe('completed');
  });

  it('runs no code after an unread cancellation', async () => {
    await using test = await started(
      job((flow) => flow.step('work', () => null)),
      'job',
      days(10),
    );
    await test.workflows.pause('job', 'a');
    await test.cancel('job', 'a');

    await test.wake('job', 'a', START);
    await test.workflows.unpause('job', 'a');

    expect(await test.ended('job', 'a')).toMatchObject({ status: 'cancelled' });
    expect(test.steps).toEqual([]);
  });

  it('under a reused id collects the signal that came with it, without waiting for the original time', async () => {
    const digest = job((flow) => flow.collect('edit', { quietMs: minutes(1) }), { idReuse: 'after-end' });
    await using test = await started(digest);
    await test.signal('job', 'a', 'edit', 0);
    await test.ended('job', 'a');
    const startAt = new Date(test.clock.now() + days(10));
    await test.signalWithStart('job', { id: 'a', input: null, startAt, signal: 'edit', payload: 1 });

    await test.wake('job', 'a', START);
    await test.advanceBy(minutes(2));

    expect(await test.describe('job', 'a')).toMatchObject({ status: 'completed', result: [1] });
  });

  it('keeps its first wake and the latest 99', async () => {
    await using test = await started(stamp, 'job', days(10));

    for (let hour = 1; hour <= 102; hour++) await test.wake('job', 'a', START, { until: test.after(hours(hour)) });

    const { startWakes = [] } = (await test.describe('job', 'a'))!;
    expect(startWakes).toHaveLength(100);
    expect(startWakes[0]?.fromMs).toBe(test.zeroMs + days(10));
    expect(startWakes.at(-1)?.untilMs).toBe(test.zeroMs + hours(102));
  });
});

it('a run with a codec moves its start and its sleep', async () => {
  await using test = await testWorkflow(Trial, { workflowCodec: testCodec('k1'), strict: true });
  const zeroMs = test.clock.now();
  await test.start(Trial, { id: 'a', input: null, startAt: new Date(zeroMs + days(10)) });

  await test.wake(Trial, 'a', START);
  await test.wake(Trial, 'a', 'trial-period', { until: new Date(zeroMs + days(2)) });

  expect(await test.result(Trial, 'a')).toBe(zeroMs + days(2));
});

it('a client waits for a store that is down, and resolves once the wake is stored', async () => {
  const workflows = { store: memoryWorkflowStore(), definitions: [Trial] };
  await using fleet = await testFleet({ workflows }, { workers: 3 });
  const client = await fleet.connectClient([Trial]);
  await fleet.run(client.start(Trial, { id: 'a', input: null }));
  await fleet.advanceBy(minutes(1));
  const reconnect = fleet.isolateDatabase();
  let isResolved = false;

  const waking = client.wake(Trial, 'a', 'trial-period').then(() => (isResolved = true));
  await fleet.advanceBy(seconds(3));
  expect(isResolved).toBe(false);
  reconnect();
  await fleet.run(waking);
  await fleet.advanceBy(minutes(1));

  expect(await fleet.run(client.describe(Trial, 'a'))).toMatchObject({ status: 'completed' });
});
