// What code may still do after a cancellation, a failure or a grace period.
import { fixedBackoff, hours, minutes, poison, retry, retryAfter } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import {
  ADD,
  cancel,
  charges,
  forever,
  ignore,
  play,
  signal,
  start,
  startWorker,
  stopWithholding,
  stopWorker,
  update,
  withhold,
  type Action,
  type Agenda,
  type Code,
  type Tools,
} from '../../support/workflow/timed-run.js';

const FINISH = { onCancel: 'finish' } as const;
const BOUNDS = { timeoutMs: minutes(2), graceMs: minutes(1) };
const outlastTimeout = (flow: ExtendedFlow) => forever(flow).catch(() => forever(flow));

describe('once a grace period is over', () => {
  describe.each<[string, Code]>([
    ['step', (_, { work }) => work('release', 0, FINISH)],
    ['scope', (flow, { work }) => flow.scope('cleanup', () => work('release'), FINISH)],
  ])('a cleanup %s does not start', (_, cleanUp) => {
    const late: Code = (flow, tools) => outlastTimeout(flow).catch(() => cleanUp(flow, tools));

    it('in the workflow', async () => {
      const { endingAt, notes } = await play({ run: late, ...BOUNDS });

      expect([await endingAt(4), notes]).toEqual(['cancelled in minute 3', []]);
    });

    it('in the scope', async () => {
      const { endingAt, notes } = await play((flow, tools) => flow.scope('ask', () => late(flow, tools), BOUNDS));

      expect([await endingAt(4), notes]).toEqual(['failed in minute 3', []]);
    });
  });

  it('the worker names the cleanup step that the scope has rejected', async () => {
    const { at, logged } = await play((flow, { work }) =>
      flow.scope('ask', () => outlastTimeout(flow).catch(() => work('release', 0, FINISH)), BOUNDS),
    );
    await at(4);

    expect(logged('rejected a step')).toMatchObject([{ step: 'step "release"' }]);
  });

  it('a cleanup scope beside the scope keeps its protection', async () => {
    const run: Code = (flow, { work }) =>
      flow.all([
        flow.scope('ask', () => outlastTimeout(flow), BOUNDS).catch(ignore),
        flow.scope('cleanup', () => flow.sleep('drain', minutes(6)).then(() => work('release')), FINISH),
      ]);
    const { endingAt, notes } = await play(run, { 4: cancel });

    expect([await endingAt(7), notes]).toEqual(['cancelled in minute 6', ['release']]);
  });

  it('the code of a run that no worker has begun never runs', async () => {
    const run: Code = async (_, { note }) => note('began');
    const { endingAt, notes } = await play({ run, ...BOUNDS }, { 0: [stopWorker, start], 5: startWorker });

    expect([await endingAt(6), notes]).toEqual(['cancelled in minute 5', []]);
  });
});

it('a cleanup scope that has thrown starts nothing more', async () => {
  const { endingAt, notes } = await play(async (flow, { work }) => {
    const later = flow.sleep('later', minutes(1));
    const release = () => {
      void later.then(() => work('notify')).catch(ignore);
      throw new Error('no');
    };
    await flow.scope('cleanup', release, FINISH).catch(ignore);
    await flow.sleep('rest', minutes(2));
  });

  expect([await endingAt(3), notes]).toEqual(['completed in minute 2', []]);
});

it('the deadline of an outer scope does not stop the retries of a compensation', async () => {
  const { endingAt, notes } = await play((flow, { note }) => {
    const book = async () => {
      await flow.step('charge', ignore, {
        compensate: {
          run: (_, { attempt }) => (attempt === 1 ? retry('busy') : note('refund')),
          redelivery: { backoff: fixedBackoff(minutes(4)) },
        },
      });
      throw new Error('sold out');
    };
    return flow.scope('outer', () => flow.scope('inner', book), { timeoutMs: minutes(2) });
  });

  expect([await endingAt(5), notes]).toEqual(['failed in minute 4', ['refund']]);
});

describe('continueAsNew', () => {
  it('in a cleanup scope does not wait for the timeout of that scope', async () => {
    const { endingAt } = await play(async (flow) => {
      if (flow.run === 1) {
        await flow.scope('cleanup', () => flow.continueAsNew(null), { ...FINISH, timeoutMs: hours(1) });
      }
    });

    expect(await endingAt(1)).toBe('completed in minute 0');
  });

  it('the run ends as cancelled if a cancellation rejects the call, although the code returns', async () => {
    const run: Code = (flow) => forever(flow).catch(() => flow.continueAsNew(null).catch(() => 'done'));
    const { endingAt } = await play(run, { 1: cancel });

    expect(await endingAt(2)).toBe('cancelled in minute 1');
  });

  it('stops settling in a loop in a scope that has ended', async () => {
    let rejections = 0;
    const { endingAt } = await play(async (flow) => {
      const later = flow.sleep('later', minutes(1));
      const insist = async () => {
        for (rejections = 0; rejections < 2_000; rejections++) await flow.continueAsNew(null).catch(ignore);
      };
      await flow.scope('ask', () => (void later.then(insist), Promise.reject(new Error('no')))).catch(ignore);
      await flow.sleep('rest', minutes(2));
    });

    expect([await endingAt(3), rejections]).toEqual(['completed in minute 2', 1_000]);
  });
});

describe('after a cancellation that the code has caught', () => {
  it('the error of a signal handler still fails the run', async () => {
    const run: Code = (flow) => {
      flow.onSignal('check', () => Promise.reject(new Error('invalid')));
      return outlastTimeout(flow);
    };
    const { describeAt } = await play(run, { 1: cancel, 2: signal('check') });

    expect(await describeAt(3)).toMatchObject({ status: 'failed', error: { message: 'invalid' } });
  });

  it('a batch in a cleanup scope includes the signals that follow a second cancellation', async () => {
    const run: Code = (flow, { work }) => {
      const flush = async () => work((await flow.collect('item', { maxItems: 2 })).join());
      return forever(flow).catch(() => flow.scope('cleanup', flush, FINISH));
    };
    const { at, notes } = await play(run, { 1: cancel, 2: [signal('item', 1), cancel, signal('item', 2)] });
    await at(3);

    expect(notes).toEqual(['1,2']);
  });
});

describe('flow.map', () => {
  it.each(['stop', 'finish'] as const)('with onCancel %s starts no item after one has failed', async (onCancel) => {
    const { endingAt, notes } = await play((flow, { note }) =>
      flow.map('mail', [1, 2, 3], (item) => (item === 2 ? poison('no') : note(item)), { onCancel, concurrency: 1 }),
    );

    expect([await endingAt(1), notes]).toEqual(['failed in minute 0', [1]]);
  });

  it('for cleanup runs without a warning after a step that has outlasted the cancellation', async () => {
    const run: Code = (flow, { work, note }) =>
      work('reserve', minutes(2)).then(() => flow.map('release', [1, 2], note, FINISH));
    const { endingAt, notes, fleet } = await play(run, { 1: cancel });

    expect([await endingAt(3), notes, fleet.logs]).toEqual(['cancelled in minute 2', ['reserve', 1, 2], []]);
  });

  it('runs no item in a run that was cancelled before it began', async () => {
    const run: Code = (flow, { note }) => flow.map('mail', [1, 2, 3], note);
    const { endingAt, notes } = await play(run, { 0: [withhold, start, cancel, stopWithholding] });

    expect([await endingAt(1), notes]).toEqual(['cancelled in minute 0', []]);
  });

  it('for cleanup runs every item after another branch has failed', async () => {
    const { endingAt, notes } = await play((flow, { work, note }) =>
      flow.all([
        work('reserve', minutes(2)).then(() => flow.map('release', [1, 2, 3], note, { ...FINISH, concurrency: 1 })),
        flow.sleep('check', minutes(1)).then(() => Promise.reject(new Error('no'))),
      ]),
    );

    expect([await endingAt(3), notes]).toEqual(['failed in minute 2', ['reserve', 1, 2, 3]]);
  });
});

it('an update does not run once the workflow function has returned', async () => {
  const run: Code = async (flow, { work }) => {
    flow.onUpdate('add', () => work('add'));
    void work('report', minutes(2));
  };
  const { endingAt, notes } = await play({ run, ...ADD }, { 1: update(1) });

  expect([await endingAt(3), notes]).toEqual(['completed in minute 2', ['report']]);
});

it('a cancellation ends a loop that only publishes', async () => {
  const run: Code = async (flow) => {
    await flow.signal('go');
    for (let n = 0; n < 300; n++) await flow.publish('out', n);
  };
  const { endingAt, fleet } = await play(run, { 1: [withhold, signal('go'), cancel, stopWithholding] });

  expect(await endingAt(2)).toBe('cancelled in minute 1');
  expect(fleet.published('out').length).toBeLessThan(110);
});

describe("a stopped step with onCancel: 'rerun'", () => {
  const redelivery = { maxDeliveries: 2, backoff: fixedBackoff(minutes(3)) };

  it('a stuck step gets no new attempts from the deadline of its scope', async () => {
    const run: Code = (flow, { note }) => {
      const charge = () =>
        flow.step('charge', ({ attempt }) => (note(attempt), retry('busy')), { onCancel: 'rerun', redelivery });
      return flow.scope('pay', charge, { timeoutMs: minutes(5) });
    };
    const { endingAt, notes, logged } = await play(run, { 1: cancel });

    expect([await endingAt(10), notes]).toEqual(['stuck', [1, 2]]);
    expect(logged('its rerun has used up its attempts')).toHaveLength(1);
  });

  it.each([
    ['during its backoff', 3],
    ['during its last attempt', 5],
  ])('is compensated for the late result of its first attempt if it is cancelled %s', async (_, minute) => {
    const run: Code = (flow, { sleep, note }) =>
      flow.step(
        'charge',
        ({ attempt }) =>
          attempt === 1 ? sleep(minutes(1.8)).then(() => 'paid') : sleep(minutes(0.5)).then(() => retry('busy')),
        {
          onCancel: 'rerun',
          timeoutMs: minutes(1),
          redelivery,
          compensate: (result) => note(`undo ${result}`),
        },
      );
    const { endingAt, notes } = await play(run, { [minute]: cancel });

    expect([await endingAt(8), notes]).toEqual([expect.stringContaining(`in minute ${minute}`), ['undo paid']]);
  });
});

describe('work that ends in minute 3 is finished', () => {
  const retried = (flow: ExtendedFlow, { note }: Tools, onCancel: 'finish' | 'rerun') =>
    flow.step('release', ({ attempt }) => (attempt === 1 ? retryAfter(minutes(3), 'busy') : note('done')), {
      onCancel,
    });
  const decline = (flow: ExtendedFlow) => flow.sleep('check', minutes(1)).then(() => Promise.reject(new Error('no')));

  it.each<[string, Code, Agenda, string]>([
    [
      'if it is a cleanup step, and the run is cancelled',
      (flow, tools) => retried(flow, tools, 'finish'),
      { 1: cancel },
      'cancelled',
    ],
    [
      'if it is a cleanup step, and its scope times out',
      (flow, tools) => flow.scope('ask', () => retried(flow, tools, 'finish'), { timeoutMs: minutes(1) }),
      {},
      'failed',
    ],
    [
      'if it is a step that reruns, and another branch fails',
      (flow, tools) => flow.all([retried(flow, tools, 'rerun'), decline(flow)]),
      {},
      'failed',
    ],
    [
      'if its scope is inside a cleanup scope, and the run is cancelled',
      (flow, { work }) =>
        flow.scope(
          'cleanup',
          () => flow.scope('inner', () => flow.sleep('drain', minutes(3)).then(() => work('done'))),
          FINISH,
        ),
      { 1: cancel },
      'cancelled',
    ],
  ])('%s', async (_, run, agenda, status) => {
    const { endingAt, notes } = await play(run, agenda);

    expect([await endingAt(4), notes]).toEqual([`${status} in minute 3`, ['done']]);
  });
});

it.each<[string, (flow: ExtendedFlow) => Promise<unknown>]>([
  ['reaches its own timeout', forever],
  [
    'returns, although it leaves a wait open',
    (flow) => (void forever(flow).catch(ignore), flow.sleep('drain', minutes(2.8))),
  ],
])('a scope that has timed out ends once its cleanup scope %s', async (_, cleanUp) => {
  const { endingAt } = await play((flow) => {
    const ask = () => flow.scope('cleanup', () => cleanUp(flow), { ...FINISH, timeoutMs: minutes(3) });
    return flow.scope('ask', ask, { timeoutMs: minutes(1) });
  });

  expect(await endingAt(4)).toBe('failed in minute 3');
});

it('a cancellation does not wait for a remote step without a compensation', async () => {
  const { endingAt } = await play((flow) => flow.step('charge', { topic: charges, input: 'a' }), { 1: cancel });

  expect(await endingAt(2)).toBe('cancelled in minute 1');
});

it('the worker names at most 20 steps that a cancellation has rejected', async () => {
  const run: Code = (flow, { work }) =>
    work('reserve', minutes(2)).then(() => flow.all(Array.from({ length: 25 }, (_, n) => work(`mail ${n}`))));
  const { at, logged } = await play(run, { 1: cancel });
  await at(3);

  expect(logged('rejected a step')).toHaveLength(20);
});

it('the handler of a cancelled run leaves a signal that begins the next run', async () => {
  const run: Code = async (flow, { work, input }) => {
    flow.onSignal('item', () => work(`item for ${String(input)}`));
    await forever(flow).catch(() => flow.scope('flush', () => work('flush', minutes(2)), { timeoutMs: hours(1) }));
  };
  const restart: Action = ({ api }) =>
    api.signalWithStart('main', { id: 'a', input: 'next', signal: 'item', payload: 1 });
  const { at, notes } = await play({ run, idReuse: 'after-end' }, { 1: cancel, 2: restart });
  await at(4);

  expect(notes).toEqual(['flush', 'item for next']);
});
