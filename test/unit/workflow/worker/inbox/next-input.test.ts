// The order of kept results, met conditions, events and deadlines, for a worker and for a query.
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { applyEventsToNextRun, applyPendingEvents } from '../../../../../src/workflow/worker/dry-replay.js';
import { ConditionsFirst } from '../../../../../src/workflow/worker/inbox/conditions-first.js';
import { inputBeforeStart, takeNextInput } from '../../../../../src/workflow/worker/inbox/next-input.js';
import { MissingReleaseError, computeStoredQueryAnswer } from '../../../../../src/workflow/worker/query.js';
import {
  CANCEL,
  HAS_KEPT_RESULTS,
  IS_BLOCKED,
  KEY,
  RESUME,
  activated,
  at,
  begun,
  forever,
  ignore,
  inboxOf,
  manualWorker,
  signal,
  withState,
  type Code,
} from '../../../../support/workflow/manual-worker.js';

const TIMED = { options: { timeoutMs: 100 } };
const met: Code = (flow) => flow.condition('met', () => true);
const alwaysMet: Code = async (flow, work) => {
  for (;;) await met(flow, work);
};

describe('before its code starts', () => {
  it.each([
    [99, 99, undefined],
    [99, 100, 'cancelled'],
    [100, 99, 'cancelled'],
  ])(
    'a run from %i ms with a signal from %i ms and a deadline at 100 ms receives: %s',
    async (runStartedMs, atMs, kind) => {
      const execution = await (await manualWorker(forever, { ...TIMED, record: { runStartedMs } })).newExecution();

      expect(inputBeforeStart(execution, inboxOf(execution.record, [signal('go', { atMs })]), 200)?.kind).toBe(kind);
    },
  );

  it.each([
    ['is not yet given to a first run', 1, undefined],
    ['is given to a later run at once', 2, { kind: 'cancelled', atMs: 0, seq: 2, isRepeatable: true }],
  ])('a cancellation behind a signal %s', async (_, run, entry) => {
    const execution = await (await manualWorker(forever, { record: { run } })).newExecution();

    expect(inputBeforeStart(execution, inboxOf(execution.record, [signal('go'), CANCEL]), 0)).toEqual(entry);
  });
});

describe('at a deadline of 100 ms', () => {
  it.each([
    ['a signal from 99 ms comes first', 99, 'any', 'event'],
    ['a signal from 100 ms is too late', 100, 'any', 'deadline'],
    ['a caller that wants only a stop gets no signal', 99, 'stop', 'deadline'],
  ] as const)('%s', async (_, atMs, wanted, kind) => {
    const execution = await begun((flow) => flow.signal('go'), TIMED);

    expect(
      (await takeNextInput(execution, inboxOf(execution.record, [signal('go', { atMs })]), at(100), wanted))?.kind,
    ).toBe(kind);
  });

  it('a retry that still has kept results gets no event first', async () => {
    const execution = withState(await begun(forever, TIMED), HAS_KEPT_RESULTS);

    expect((await takeNextInput(execution, inboxOf(execution.record, [RESUME]), at(100)))?.kind).toBe('deadline');
  });

  it('a condition that throws blocks the run, which then receives nothing', async () => {
    const execution = await begun((flow) => flow.condition('broken', () => JSON.parse('{') as boolean), TIMED);

    expect(await takeNextInput(execution, inboxOf(execution.record, []), at(100))).toBeUndefined();
    expect(execution.problem?.message).toContain('flow.condition() threw');
  });

  it('the warning of overdue code does not wait for a met condition', async () => {
    let isMet = false;
    const worker = await activated(
      (flow) => flow.sleep('nap', 500).catch(() => flow.condition('met', () => isMet)),
      TIMED,
    );
    await worker.activate(100);
    isMet = true;
    const execution = await worker.replay();

    const input = await takeNextInput(execution, inboxOf(execution.record, []), at(60_100));

    expect(input).toMatchObject({ kind: 'deadline', entry: { note: { kind: 'overdue' } } });
  });
});

it.each([
  ['any', 'result'],
  ['stop', 'event'],
] as const)(
  'with a met condition and a cancellation, a caller that wants %s input gets the %s',
  async (wanted, kind) => {
    const execution = await begun(met);

    expect((await takeNextInput(execution, inboxOf(execution.record, [CANCEL]), at(0), wanted))?.kind).toBe(kind);
  },
);

it('a blocked run leaves its events in the inbox', async () => {
  const execution = withState(await begun(forever), IS_BLOCKED);

  expect(await takeNextInput(execution, inboxOf(execution.record, [signal('never')]), at(0))).toBeUndefined();
});

describe('a met condition overtakes a ready result', () => {
  const kept = (awaits?: string) => ({
    resultsFromEarlierRun: { isActive: true, current: { awaits }, nextEntry: () => ({ at: 7 }) },
  });

  it.each([
    ['in a new run', 4, {}, 0],
    ['but not in a blocked run', 4, IS_BLOCKED, undefined],
    ['but not in an older journal', 3, {}, undefined],
    ['in a retry, if it did so in the earlier run', 4, kept('condition'), 7],
    ['but not in a retry whose next kept result is another one', 4, kept(), undefined],
  ])('%s', async (_, format, state, index) => {
    const entry = new ConditionsFirst().next(withState(await begun(met, { format }), state), 0);

    expect(entry).toEqual(index === undefined ? undefined : expect.objectContaining({ at: index }));
  });

  it.each([
    ['the publish of a handler', 0, false],
    ['the step of a handler', 1, true],
  ])('unless a handler only has to publish: %s', async (_, index, overtakes) => {
    const execution = await begun((flow, work) => flow.all([flow.publish('news', 1), work('charge'), met(flow, work)]));
    execution.commands[index]!.isOfHandler = true;

    expect(new ConditionsFirst().next(execution, 0) !== undefined).toBe(overtakes);
  });

  it('in a query too, but at most 100 new conditions do so in a row', async () => {
    const worker = await manualWorker(
      (flow, work) => (void alwaysMet(flow, work), flow.publish('news', 1).then(() => flow.continueAsNew(null))),
    );
    const execution = await worker.replay();

    await applyPendingEvents(execution, inboxOf(execution.record, []), worker.deps);

    const conditions = execution.commands.filter(({ awaits, state }) => awaits === 'condition' && state === 'settled');
    expect([execution.continues, conditions.length]).toEqual([true, 101]);
  });
});

describe('a query of a run that continues as new', () => {
  const unused = (kind: string) => ({ unusedTurns: [{ message: { kind } }] });

  it.each([
    ['sees the next run if that takes a signal', {}, 'go', {}, 2],
    ['sees it although a retry has left an update unused', unused('update'), 'go', {}, 2],
    ['stays with this run if the next one ignores the signal', {}, 'other', {}, undefined],
    ['stays with this run if it is blocked', IS_BLOCKED, 'go', {}, undefined],
    ['stays with this run if a retry has kept an earlier signal', unused('signal'), 'go', {}, undefined],
    ['stays with this run if the next input is invalid', { continuation: { input: 'text' } }, 'go', {}, undefined],
    ['stays with this run if the worker lacks the next version', {}, 'go', { workflowFor: ignore }, undefined],
  ])('%s', async (_, state, name, deps, run) => {
    const worker = await manualWorker((flow) => (flow.run === 1 ? flow.continueAsNew(null) : flow.signal('go')));
    const execution = withState(await worker.replay(), state);

    const next = await applyEventsToNextRun(execution, inboxOf(execution.record, [signal(name)]), {
      ...worker.deps,
      ...deps,
    });

    expect(next?.record.run).toBe(run);
  });

  it.each([
    ['no signal or update is waiting', null, RESUME],
    ['the next input is invalid', 'text', signal('go')],
  ])('does not run the method again if %s', async (_, input, event) => {
    const runs: number[] = [];
    const worker = await manualWorker((flow) => (runs.push(flow.run), flow.continueAsNew(input)));
    const execution = await worker.replay();

    await applyEventsToNextRun(execution, inboxOf(execution.record, [event]), worker.deps);

    expect(runs).toEqual([1]);
  });
});

it.each([
  ['rejected if this version declares it', 'total', false],
  ['left to a newer release if this version does not declare it', 'added', true],
])('a query without a handler here is %s', async (_, name, isLeft) => {
  const { deps } = await manualWorker(forever, { options: { queries: { total: {} } } });

  const error = await computeStoredQueryAnswer(deps, { key: KEY, name, isDeclared: true }).catch(
    (thrown: unknown) => thrown,
  );

  expect([error instanceof MissingReleaseError, String(error)]).toEqual([
    isLeft,
    expect.stringContaining('has no query'),
  ]);
});

it('the input of a query is parsed by the version of the run that answers it', async () => {
  const code: Code = async (flow) => {
    flow.query('echo', (input: unknown) => input);
    if (flow.run === 1) await flow.continueAsNew(null);
    await flow.signal('go');
    await flow.signal('never');
  };
  const worker = await manualWorker(code, {
    options: { queries: { echo: { input: z.string(), result: z.string() } } },
  });
  const echo = { input: z.string().trim(), result: z.string() };
  const newer = { ...worker.workflow, options: { ...worker.options, version: 2, queries: { echo } } };
  const workflowFor = ({ version }: { version: number }) => (version === 2 ? newer : worker.workflow);
  const deps = { ...worker.deps, versions: () => [newer, worker.workflow], workflowFor };
  await worker.deliver(signal('go'));

  const answer = await computeStoredQueryAnswer(deps, { key: KEY, name: 'echo', input: ' text ' });

  expect(answer.value).toBe('text');
});
