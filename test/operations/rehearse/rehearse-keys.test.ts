// The limits of the checks that compare ids, keys, inputs and load with those of the running release.
import {
  days,
  defineHandler,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  seconds,
  skip,
  success,
  topic,
} from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, resolveOn, signalOn, startOn, type ExtendedFlow } from 'pulsework/workflow';
import { describe, test } from 'vitest';
import { z } from 'zod';
import { ids, running } from '../../stories/support/story.js';
import { expectFindings, startFleet } from './verdicts.js';

type Identify = (id: string) => string | undefined;

const lent = topic<string>('lent');
const returned = topic<string>('returned');
const NO_WORKER = /^warning: found no running worker/;
const same: Identify = (id) => id;
const prefixed: Identify = (id) => `north/${id}`;
const only =
  (wanted: RegExp, identify: Identify, otherwise = same): Identify =>
  (id) =>
    wanted.test(id) ? identify(id) : otherwise(id);
const throwing: Identify = () => {
  throw new Error('no branch');
};

async function publish(fleet: TestFleet, to: typeof lent, payloads: readonly string[], gapMs = seconds(1)) {
  for (const payload of payloads) {
    await fleet.publish(to, payload);
    await fleet.advanceBy(gapMs);
  }
}

describe('the triggers of a loan', () => {
  interface Triggers {
    readonly start?: Identify;
    readonly back?: Identify;
    readonly eventId?: Identify;
    readonly input?: (id: string) => unknown;
    readonly version?: number;
    readonly signalsFrom?: typeof lent;
  }
  const loan = ({ start = same, back, eventId, input = same, version = 1, signalsFrom = returned }: Triggers = {}) =>
    defineWorkflow({
      name: 'loan',
      version,
      input: z.unknown(),
      triggers: [
        startOn(lent, {
          id: ({ payload }) => start(payload) ?? skip('ignored'),
          input: ({ payload }) => input(payload),
        }),
        ...Object.entries(back ? { back, noted: same } : {}).map(([signal, identify]) =>
          signalOn(signalsFrom, {
            signal,
            id: ({ payload }) => identify(payload) ?? skip('ignored'),
            ...(eventId && signal === 'back' && { eventId: ({ payload }) => eventId(payload)! }),
          }),
        ),
      ],
      run: async (flow) => (flow.id.endsWith('short') ? undefined : flow.signal('closed')),
    });
  const secondRun = /^warning: the start trigger .* so a repeated message would start a second run$/;

  test.each<[string, Triggers, Triggers, string[], RegExp[]]>([
    ['all ids change, and no trigger signals', {}, { start: prefixed }, ['a', 'b'], [secondRun]],
    [
      'all ids change, and every run has ended',
      { back: same },
      { start: prefixed, back: same },
      ['short'],
      [secondRun],
    ],
    ['some ids change', { back: same }, { start: only(/a/, prefixed), back: same }, ['a', 'b'], [secondRun]],
    [
      'an ignored message is accepted, long after a message that is now ignored',
      { start: only(/new/, () => undefined) },
      { start: only(/old/, () => undefined) },
      ['old', 'a', 'new'],
      [],
    ],
    [
      'only a message is accepted that came after the last run began',
      { start: only(/new/, () => undefined) },
      { start: only(/old/, () => undefined) },
      ['old', 'new'],
      [],
    ],
    [
      'the input changes',
      { input: () => 1 },
      { input: () => 2 },
      ['a', 'b'],
      [/would change the input for 2 recent messages on .* from 1 to 2$/],
    ],
    [
      'the input loses a field',
      { input: () => ({ days: 1, note: 'x' }) },
      { input: () => ({ days: 1 }) },
      ['a', 'b'],
      [],
    ],
    ['the input changes for an id that had two messages', { input: () => 1 }, { input: () => 2 }, ['a', 'b', 'b'], []],
    [
      'the input differs only for runs before the latest three',
      { input: (id) => (id.startsWith('old') ? 1 : 2) },
      { input: () => 2 },
      ['old-1', 'old-2', 'a', 'b', 'c'],
      [],
    ],
  ])('are compared when %s', async (_, before, after, messages, findings) => {
    const fleet = await startFleet(running(loan(before)), 1);
    await publish(fleet, lent, messages, messages.includes('a') && messages.includes('new') ? seconds(40) : seconds(1));

    await expectFindings(fleet, running(loan(after)), findings);
  });

  test.each([
    [seconds(59), [secondRun]],
    [seconds(60), []],
  ])('link a run to a newly accepted message only within a minute: %i ms later', async (gapMs, findings) => {
    const fleet = await startFleet(running(loan({ start: only(/new/, () => undefined) })), 1);
    await publish(fleet, lent, ['a', 'new'], 0);
    await fleet.advanceBy(gapMs);
    await publish(fleet, lent, ['old']);

    await expectFindings(fleet, running(loan({ start: only(/old/, () => undefined) })), findings);
  });

  test('are not expected to have started a run for a message that still waits', async () => {
    const fleet = await startFleet(running(loan()), 1);
    await publish(fleet, lent, ['a', 'old']);
    await fleet.scale(0);
    await publish(fleet, lent, ['waiting', 'waiting too']);
    const after = running(loan({ start: only(/old/, () => undefined) }));

    await expectFindings(fleet, after, [NO_WORKER], { sample: 3 });
  });

  test.each<[string, Triggers, RegExp]>([
    ['ids', { start: prefixed }, /^error: the start trigger .* would give 2 of 2 recent messages/],
    ['inputs', { input: () => 2 }, /would change the input for 2 recent messages/],
  ])('compare the %s of the starts alone if each message also signals', async (_, after, finding) => {
    const release = (triggers: Triggers) =>
      running(loan({ back: same, signalsFrom: lent, input: () => 1, ...triggers }));
    const fleet = await startFleet(release({}), 1);
    await publish(fleet, lent, ['a', 'b']);

    await expectFindings(fleet, release(after), [finding]);
  });

  test('may give a new version another input', async () => {
    const fleet = await startFleet(running(loan({ input: () => 1 })), 1);
    await publish(fleet, lent, ['a', 'b']);

    await expectFindings(fleet, running(loan({ input: () => 1 }), loan({ input: () => 2, version: 2 })), []);
  });

  test('are not blamed for the input of a run that a client started earlier', async () => {
    const fleet = await startFleet(running(loan({ input: () => 2 })), 1);
    for (const id of ['a', 'b']) await fleet.workflows.start('loan', { id, input: 1 });
    await fleet.advanceBy(seconds(1));
    await publish(fleet, lent, ['a', 'b']);

    await expectFindings(fleet, running(loan({ input: () => 2 })), []);
  });

  test.each<[string, Triggers, Triggers, RegExp[]]>([
    ['only older signals go elsewhere', {}, { back: only(/a/, prefixed) }, [/^warning: .* signal "back" .* 1 of 2 /]],
    ['the latest signal goes elsewhere', {}, { back: only(/b/, prefixed) }, [/^error: .* signal "back" .* 1 of 2 /]],
    [
      'signals with their own event ids find no run',
      { eventId: same },
      { back: prefixed, eventId: same },
      [/^error: .* 2 of 2 /],
    ],
    ['all signals share one event id', { eventId: () => 'back' }, { eventId: () => 'back' }, []],
    ['the runs have received only other signals', { back: () => undefined }, { eventId: prefixed }, []],
  ])('are compared when %s', async (_, before, after, findings) => {
    const fleet = await startFleet(running(loan({ back: same, ...before })), 1);
    await publish(fleet, lent, ['a', 'b']);
    await publish(fleet, returned, ['a', 'b']);

    await expectFindings(fleet, running(loan({ back: same, ...after })), findings);
  });
});

describe('the trigger of a callback', () => {
  const loan = (key: Identify, version = 1) =>
    defineWorkflow({
      name: 'loan',
      version,
      input: z.null(),
      triggers: [resolveOn(returned, { callback: 'back', key: ({ payload }) => key(payload) ?? skip('ignored') })],
      async run(flow: ExtendedFlow) {
        await flow.callback('unkeyed');
        await (
          await flow.callback('back', { key: flow.id })
        ).result;
      },
    });

  test.each<[string, ReturnType<typeof loan>[], RegExp[]]>([
    ['ignores the message', [loan(() => undefined)], []],
    ['throws', [loan(throwing)], [/^error: .* 1 of 1 recent message .*: a trigger threw: no branch$/]],
    ['throws only in an old version', [loan(throwing), loan(same, 2)], []],
  ])('is judged if it %s', async (_, definitions, findings) => {
    const fleet = await startFleet(running(loan(same)), 1);
    for (const id of ['a', 'b']) await fleet.workflows.start('loan', { id, input: null });
    await publish(fleet, returned, ['a']);

    await expectFindings(fleet, running(...definitions), findings);
  });

  test('is not judged before any callback has had a key', async () => {
    const fleet = await startFleet(running(loan(same)), 1);
    await publish(fleet, returned, ['early']);

    await expectFindings(fleet, running(loan(same)), []);
  });

  test('is not judged by messages that still wait', async () => {
    const fleet = await startFleet(running(loan(same)), 1);
    await fleet.workflows.start('loan', { id: 'a', input: null });
    await fleet.advanceBy(seconds(1));
    await fleet.scale(0);
    await publish(fleet, returned, ['not-yet-open']);

    await expectFindings(fleet, running(loan(same)), [NO_WORKER]);
  });
});

describe('idempotency keys', () => {
  function fining() {
    const store = memoryIdempotencyStore();
    return (key: Identify, options: object = {}, ttlMs = days(1)) => ({
      status: true,
      handlers: [
        defineHandler({
          name: 'fine',
          subscription: 'fines',
          source: lent,
          idempotent: idempotent(lent, { key: ({ payload }) => key(payload)!, scope: 'lent', store, ttlMs }),
          handle: () => success(),
          ...options,
        }),
      ],
    });
  }

  test.each<[string, RegExp, RegExp[]]>([
    ['a quarter of the messages', /[78]/, []],
    ['more than a quarter of them', /[678]/, [/such as "north\/loan-008", for 3 of 8 finished messages/]],
    ['only messages before the latest three', /[1-5]/, []],
    ['the third latest message and earlier ones', /[1-6]/, [/for 6 of 8 finished messages/]],
  ])('are compared if they change for %s', async (_, changed, findings) => {
    const release = fining();
    const fleet = await startFleet(release(same), 1);
    await publish(fleet, lent, ids('loan', 8), 10);

    await expectFindings(fleet, release(only(changed, prefixed)), findings);
  });

  test('are not expected for a new subscription that begins at the latest message', async () => {
    const fleet = await startFleet({ handlers: [] }, 1);
    await publish(fleet, lent, ['a']);

    await expectFindings(fleet, fining()(same, { initialPosition: 'latest' }), [NO_WORKER]);
  });

  test('are not expected for messages that still wait, but those need a key even with deadLetter "skip"', async () => {
    const release = fining();
    const fleet = await startFleet(release(same), 1);
    await fleet.scale(0);
    await publish(fleet, lent, ['a', 'b']);

    await expectFindings(fleet, release(same), [NO_WORKER]);
    await expectFindings(fleet, release(same), [NO_WORKER], { sample: 1 });
    await expectFindings(fleet, release(throwing, { deadLetter: 'skip' }), [
      /^error: "fine" would reject 2 of 2 waiting messages .*: no branch$/,
      NO_WORKER,
    ]);
  });
});

describe('an added limit', () => {
  const job = (limits?: object, input: z.ZodType = z.any()) =>
    running(defineWorkflow({ name: 'job', version: 1, input, limits, run: (flow) => flow.sleep('work', seconds(10)) }));

  test.each<[string, number[], object, RegExp[]]>([
    ['runs that follow each other', [0, 11, 22], { concurrency: 1 }, []],
    ['as many runs at once as it allows', [0, 5, 12], { concurrency: 2 }, []],
    ['more runs at once', [0, 5, 6, 20], { concurrency: 2 }, [/"limits.concurrency" is 2, and 3 runs were unfinished/]],
    ['starts that are one period apart', [0, 5, 10], { rate: { limit: 1, perMs: seconds(5) } }, []],
    [
      'starts within one period',
      [0, 4, 20],
      { rate: { limit: 1, perMs: seconds(5) } },
      [/"limits.rate" is 1 per .* 2 runs started/],
    ],
  ])('is compared with %s', async (_, startSeconds, limits, findings) => {
    const fleet = await startFleet(job(), 1);
    const zeroMs = fleet.clock.now();
    for (const second of startSeconds) {
      await fleet.advanceBy(zeroMs + seconds(second) - fleet.clock.now());
      await fleet.workflows.start('job', { id: `at-${second}`, input: null });
    }

    await expectFindings(fleet, job(limits), findings);
  });

  test('ignores the runs that are scheduled for later', async () => {
    const fleet = await startFleet(job(), 1);
    for (const id of ['a', 'b']) {
      await fleet.workflows.start('job', { id, input: null, startAt: new Date(fleet.clock.now() + minutes(5)) });
    }

    await expectFindings(fleet, job({ concurrency: 1 }), []);
  });

  test('for each key ignores the ended runs whose input the schema now rejects', async () => {
    const fleet = await startFleet(job(), 1);
    for (const id of ['a', 'b']) await fleet.workflows.start('job', { id, input: null });
    await fleet.advanceBy(seconds(11));

    await expectFindings(fleet, job({ perKey: { key: () => 'all', concurrency: 1 } }, z.string()), []);
  });
});

describe('the schedules of the config', () => {
  const definitions = ['report', 'backup'].map((name) =>
    defineWorkflow({ name, version: 1, input: z.null(), run: async () => undefined }),
  );
  const scheduling = (...schedules: object[]) => {
    const full = schedules.map((each) => ({
      workflow: 'report',
      id: 'nightly',
      cron: '0 3 * * *',
      input: null,
      ...each,
    }));
    return { workflows: { ...running(...definitions).workflows, schedules: full as never } };
  };

  test.each<[string, object, RegExp]>([
    ['moves to another workflow', { workflow: 'backup' }, /"nightly" of workflow "report" is no longer in the config/],
    ['gets another id', { id: 'daily' }, /would be replaced by "daily"/],
    ['is invalid', { cron: 'often' }, /^error: the workers would not start: /],
  ])('are compared if one %s', async (_, change, finding) => {
    await expectFindings(await startFleet(scheduling({}), 1), scheduling(change), [finding]);
  });

  test('are compared while the workers are stopped', async () => {
    const fleet = await startFleet(scheduling({}), 1);
    await fleet.advanceBy(seconds(1));
    await fleet.scale(0);

    await expectFindings(fleet, scheduling(), [/"nightly" .* is no longer in the config/, NO_WORKER]);
  });
});
