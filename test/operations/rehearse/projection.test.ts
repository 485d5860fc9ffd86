// How a rehearsal takes a run past the end of its history, and what it counts as the run's outputs.
import { minutes, poison, seconds } from 'pulsework';
import { defineWorkflow, resolveOn } from 'pulsework/workflow';
import { describe, expect, onTestFinished, test } from 'vitest';
import { z } from 'zod';
import { openStoredWorkflows } from '../../../src/tools/operations/rehearse/base/stored-workflows.js';
import { MissingPartSearch, sourcesOf } from '../../../src/tools/operations/rehearse/projection/missing-parts.js';
import { findHarm, outputsOf } from '../../../src/tools/operations/rehearse/projection/run-outputs.js';
import {
  project,
  rewound,
  type ProjectionOptions,
} from '../../../src/tools/operations/rehearse/projection/run-projection.js';
import { findAbsentFields } from '../../../src/tools/operations/rehearse/projection/stored-results.js';
import { findWaitingRisks } from '../../../src/tools/operations/rehearse/projection/waiting-risks.js';
import { createRunJudge } from '../../../src/tools/operations/rehearse/workflows/run-verdict.js';
import { storedRecord } from '../../support/workflow/stored-workflows.js';
import { observe } from './observed-cluster.js';
import {
  child,
  configOf,
  go,
  inTurn,
  send,
  wait,
  withFee,
  type Code,
  type Events,
  type Release,
} from './outlook-cases.js';
import { startFleet } from './verdicts.js';

const NEW_RUN = {
  record: storedRecord('order', 0, { status: 'running', endedMs: undefined, input: {} }),
  journal: [],
  inbox: [],
};

async function replayerOf(code: Release, version = 1) {
  const judge = createRunJudge(configOf(code).workflows, (await observe({})).inspection.start.options);
  onTestFinished(() => judge.close());
  return (await judge.replayerOf({ name: 'order', version }))!;
}

async function storedRunOf(code: Release, events: Events = go) {
  const fleet = await startFleet(configOf(code), 1);
  await fleet.workflows.start('order', { id: 'done', input: {} });
  await inTurn(wait(10), events, wait(100))(fleet, 'done');
  return fleet.operate(async ({ workflows }) => {
    const stored = (await openStoredWorkflows(workflows!.store, [], {
      clock: fleet.clock,
      callTimeoutMs: seconds(1),
    }))!;
    return (await stored.records.runs.read({ name: 'order', id: 'done' }))!;
  });
}

async function projectionOf(
  code: Release,
  options: Partial<ProjectionOptions> = {},
  run: Parameters<typeof project>[1] = NEW_RUN,
) {
  return project(await replayerOf(code), run, { donor: [], parsesAgain: false, ...options });
}

describe('without the events of another run', () => {
  const stops = { stopsAtCondition: true };
  const never = () => false;

  test.each<[string, Code, Partial<ProjectionOptions>, unknown]>([
    [
      'a signal arrives before a sleep ends',
      (flow) =>
        Promise.race([flow.sleep('patience', 5).then(() => 'slept'), flow.signal('go').then(() => 'signalled')]),
      {},
      'signalled',
    ],
    ['a sleep returns nothing', (flow) => Promise.all([flow.sleep('gap', 5)]), {}, [undefined]],
    [
      'a sleep moves the clock',
      async (flow) => {
        const startMs = flow.now();
        await flow.sleep('gap', minutes(1));
        return flow.now() - startMs;
      },
      {},
      minutes(1),
    ],
    ['a sleep ends while no condition is open', (flow) => flow.sleep('gap', 5).then(() => 'slept'), stops, 'slept'],
    [
      'no sleep ends while a condition is open',
      (flow) => Promise.race([flow.condition('paid', never), flow.sleep('gap', 5).then(() => 'slept')]),
      stops,
      undefined,
    ],
    [
      'a step ends while a condition is open',
      (flow) => Promise.race([flow.condition('paid', never), flow.step('pay', never).then(() => 'paid')]),
      stops,
      'paid',
    ],
    [
      'no scope times out while a condition is open',
      (flow) => flow.scope('patience', () => flow.condition('paid', never), { timeoutMs: 5 }).catch(() => 'late'),
      stops,
      undefined,
    ],
  ])('%s', async (_, code, options, value) => {
    const { ending, problem } = (await projectionOf(code, options)).execution;

    expect([ending, problem]).toEqual([value && { kind: 'completed', value }, undefined]);
  });

  test('the projection ends once the code has used a result that it cannot know', async () => {
    const { execution, voidFrom } = await projectionOf(async (flow) => {
      const { cents } = await flow.step('fee', () => ({ cents: 1 }));
      for (;;) await flow.step('charge', () => cents);
    });

    expect([voidFrom, execution.commands.length]).toEqual([1, 2]);
  });

  test('an error that follows the use of an unknown result is no harm', async () => {
    const projection = await projectionOf(async (flow) => {
      if ((await flow.step('fee', () => ({ cents: 0 }))).cents > 0) throw new TypeError('not free');
    });

    expect(await findHarm(projection, { earlier: new Map(), from: 0, versions: () => [] })).toBeUndefined();
  });
});

describe('with the events of another run', () => {
  test('only the values that the code receives are intercepted', async () => {
    const code: Code = async (flow) => {
      await flow.sleep('gap', 1);
      await flow.callback('reply');
      await flow.step('pay', () => poison('declined')).catch(() => undefined);
      await flow.signal('late', { timeoutMs: 1 });
      await flow.signal('go');
    };
    const sources: string[] = [];
    const intercept = (value: unknown, source: string) => (sources.push(source), value);
    const done = await storedRunOf(code);

    await projectionOf(code, { donor: done.journal, intercept }, rewound(done, 0));

    expect(sources).toEqual(['the input', 'signal "go"']);
  });

  test('a batch is not validated with the schema of its items', async () => {
    const code: Release = { run: (flow) => flow.collect('go', { maxItems: 1 }), signals: { go: z.boolean() } };
    const done = await storedRunOf(code);

    expect(
      (await projectionOf(code, { donor: done.journal, parsesAgain: true }, rewound(done, 0))).execution.ending,
    ).toMatchObject({ value: [true] });
  });

  test('a signal waits for its handler', async () => {
    const counting =
      (first?: string): Code =>
      async (flow) => {
        let count = 0;
        if (first !== undefined) await flow.step(first, () => undefined);
        flow.onSignal('add', () => void (count += 1));
        await flow.signal('go');
        return count;
      };
    const done = await storedRunOf(counting(), inTurn(send('add'), go));

    expect(
      (await projectionOf(counting('added'), { donor: done.journal }, rewound(done, 0))).execution.ending,
    ).toMatchObject({ value: 1 });
  });

  test('code that does not match a history is no harm in itself', async () => {
    const done = await storedRunOf((flow) => flow.signal('go'));
    const { execution } = await (await replayerOf((flow) => flow.signal('other'))).replay(done);

    expect(execution.problem).toBeDefined();
    expect(
      await findHarm({ execution, hasGuessed: false }, { earlier: new Map(), from: 0, versions: () => [] }),
    ).toBeUndefined();
  });

  test('no missing field is blamed if watching alone ends the fault', async () => {
    const code = withFee({}, (fee) => fee.cents);
    const done = await storedRunOf(code);

    expect(
      await new MissingPartSearch(await replayerOf(code), done, async () => true).findCause(sourcesOf(done)),
    ).toBeUndefined();
  });

  test('a field is absent if no stored result has it, and an object that is used as a number is no such field', async () => {
    const done = await storedRunOf(withFee({ net: {}, tax: {} }, () => 1));
    const replayer = await replayerOf(withFee({}, (fee) => [fee.net.cents, fee.tax * 2]));
    const results = [
      { source: 'step "fee"', value: { net: null } },
      { source: 'step "other"', value: { net: { cents: 1 } } },
    ];

    expect(await findAbsentFields([done], results, replayer)).toEqual([
      'the code reads "net.cents", which the recorded value of step "fee" lacks',
    ]);
  });
});

test.each([
  ['has ended', ['command', 'completed', 'ended']],
  ['is unfinished', ['command', 'completed']],
])('a run that %s keeps all but its end if it is rewound to after its last command', (_, kinds) => {
  const journal = kinds.map((kind) => ({ kind, at: 0 })) as never;

  expect(rewound({ ...NEW_RUN, journal }, 1).journal.map(({ kind }) => kind)).toEqual(['command', 'completed']);
});

describe('the outputs of a run', () => {
  test.each<[string, Code, string[]]>([
    [
      'include the input of its next run',
      async (flow, input) => input === 1 || flow.continueAsNew(1),
      ['the input of the next run'],
    ],
    [
      'have the input of a child once, although its result is awaited later',
      async (flow) => (await flow.startChild(child, 1)).result(),
      ['the input of child "ship"', 'the result'],
    ],
    [
      'leave out a signal to another workflow',
      (flow) =>
        flow
          .handle(child, 'other')
          .signal('go', 1)
          .catch(() => undefined),
      ['the result'],
    ],
  ])('%s', async (_, code, subjects) => {
    const done = await storedRunOf(code, wait(0));
    const { execution } = await projectionOf(code, { donor: done.journal });

    expect(outputsOf(execution, () => []).map(({ subject }) => subject)).toEqual(subjects);
  });

  test.each([
    [1, expect.stringMatching(/^fail the schema of the input of child "ship"/) as unknown],
    [2, undefined],
  ])('are checked against the schema of a child only if it has one version: %i', async (count, harm) => {
    const strict = defineWorkflow({ name: 'ship', version: 1, input: z.string(), run: async () => undefined });
    const { declaredWorkflows } = await observe({
      release: { workflows: { ...configOf(async () => 1).workflows, definitions: [strict] } },
    });
    const versions = () => Array.from({ length: count }, () => declaredWorkflows[0]!);

    expect(
      await findHarm(await projectionOf((flow) => flow.child(child, 1)), { earlier: new Map(), from: 0, versions }),
    ).toEqual(harm);
  });
});

test('a version that the release lacks has no replayer', async () => {
  expect(await replayerOf(async () => undefined, 2)).toBeUndefined();
});

test('the key of a callback is missed only once a worker has had the time to store it', async () => {
  const code: Release = {
    triggers: [resolveOn('replies', { callback: 'reply', key: () => 'a' })],
    run: async (flow) => (await flow.callback('reply', { key: 'a' })).result,
  };
  const run = await storedRunOf(code, wait(seconds(2)));
  const context = {
    replayer: await replayerOf(code),
    stored: { records: { runs: { getOutline: async () => undefined } } },
  };
  const stillWaitsForSignal = {
    ...run,
    record: { ...run.record, waits: [{ command: 'signal', name: 'go' } as const] },
  };
  const hasNotOpenedIt = {
    ...run,
    journal: run.journal.slice(
      0,
      run.journal.findLastIndex(({ kind }) => kind === 'command'),
    ),
  };

  const risks = await Promise.all(
    [run, stillWaitsForSignal, hasNotOpenedIt].map((each) => findWaitingRisks([each], [], context as never)),
  );

  expect(risks.map(({ length }) => length)).toEqual([1, 0, 0]);
});
