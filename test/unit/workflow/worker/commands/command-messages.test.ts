// The entries, messages and waits that a worker builds for remote steps, children and other commands.
import { describe, expect, it } from 'vitest';
import { STEP_ADDRESS_PROPERTY } from '../../../../../src/core/formats/step-address.js';
import type { JournalEntry } from '../../../../../src/core/formats/workflow-journal.js';
import { fixedBackoff } from '../../../../../src/index.js';
import type { WorkflowRecord } from '../../../../../src/ports/workflow/workflow-store.js';
import { FakeClock } from '../../../../../src/testing.js';
import type { StartEvent } from '../../../../../src/workflow/events/event-message.js';
import type { ChildCommand } from '../../../../../src/workflow/execution/commands/child.js';
import type { StepCommand } from '../../../../../src/workflow/execution/commands/step.js';
import type { Execution } from '../../../../../src/workflow/execution/execution.js';
import {
  buildChildStart,
  type MessageDependencies,
} from '../../../../../src/workflow/worker/commands/command-messages.js';
import {
  immediateResultEntry,
  outlivedStepEntry,
} from '../../../../../src/workflow/worker/commands/command-results.js';
import { childStartResendAtMs, describeWaits } from '../../../../../src/workflow/worker/commands/due-times.js';
import { freedSlotEntry } from '../../../../../src/workflow/worker/commands/map-slots.js';
import {
  buildRemoteStepAttempt,
  effectOfReply,
  replyTimeoutEntry,
} from '../../../../../src/workflow/worker/commands/remote-steps.js';
import { OutboxRowBuilder } from '../../../../../src/workflow/worker/publish/outbox-row-builder.js';
import { RunRecorder } from '../../../../../src/workflow/worker/running/run-recorder.js';
import { DECLINED as error } from '../../../../support/workflow/built-runs.js';
import {
  HAS_KEPT_RESULTS,
  IS_BLOCKED,
  activated,
  at,
  begun,
  ignore,
  withState,
  type Code,
} from '../../../../support/workflow/manual-worker.js';
import { runnableWorkflow } from '../../../../support/workflow/worker-parts.js';

const STOPPED = { stopReason: new Error('its scope was cancelled') };
const KEPT_KEY = { key: 'kept', requests: [{ run: 77, at: 5 }] };

const clock = new FakeClock(0);
const rows = new OutboxRowBuilder(
  { clock, fullName: (name) => name, maxMessageBytes: () => 2 ** 20 },
  (given) => given,
);

describe('a remote step', () => {
  const UNDONE = { timeoutMs: 1_000, compensate: ignore, redelivery: { maxDeliveries: 2, backoff: fixedBackoff(500) } };

  /** Two steps have sent their first request. `step` is the first of them. */
  async function sent(options: object = UNDONE, record: Partial<WorkflowRecord> = {}) {
    const code: Code = (flow) =>
      flow.all(['card', 'voucher'].map((input) => flow.step(input, { topic: 'charges', input }, options)));
    const execution = await (await activated(code, { record })).replay();
    const reply = (fields: object) => effectOfReply({ run: 1, at: 0, attempt: 1, ...fields }, execution, at(0));
    return { step: execution.commands[0] as StepCommand, reply };
  }

  it.each([
    ['that waits for its reply', UNDONE, {}, true],
    ['that backs off after a timeout', UNDONE, { attempt: { kind: 'backing-off', isUnanswered: true } }, true],
    ['that backs off after a failure', UNDONE, { attempt: { kind: 'backing-off', isUnanswered: false } }, false],
    ['that was withdrawn', UNDONE, { state: 'withdrawn' }, false],
    ['without a compensation', { timeoutMs: 1_000 }, {}, false],
  ])('%s records a receipt only if it could compensate a late result', async (_, options, state, isRecorded) => {
    const { step, reply } = await sent(options);
    withState(step, state);

    expect((await reply({ hasBegun: true })).entry !== undefined).toBe(isRecorded);
  });

  it.each([
    ['that waits for its reply', {}, true],
    ['that was cancelled', { isCancelled: true }, false],
    ['that was cancelled, and asks again', { isCancelled: true, isAskingAgain: true }, true],
    ['that was withdrawn', { state: 'withdrawn' }, false],
  ])('%s renews an expired request only if it still needs the result', async (_, state, isRenewed) => {
    const { step, reply } = await sent();
    withState(step, state);

    expect((await reply({ isExpired: true })).expiredStep === step).toBe(isRenewed);
  });

  it.each([
    ['a result', {}, 'completed'],
    ['a refusal', { error, retry: false }, 'failed'],
    ['a failure that may be retried', { error }, undefined],
    ['a refusal of that request alone', { error, retry: false, onlyFor: KEPT_KEY.key }, undefined],
  ])('with a kept key takes only a final reply to the terminated run: %s', async (_, fields, kind) => {
    const { step, reply } = await sent({}, { retries: 1 });
    step.keptKey = KEPT_KEY;

    expect((await reply({ run: 77, at: 5, ...fields })).entry?.kind).toBe(kind);
  });

  it('with a kept key leaves a reply to this run to the step that it names', async () => {
    const { step, reply } = await sent({}, { retries: 1 });
    step.keptKey = { ...KEPT_KEY, requests: [{ run: 1, at: 1 }] };

    expect((await reply({ at: 1 })).entry).toMatchObject({ kind: 'completed', at: 1 });
  });

  it('ignores the failure of an earlier attempt, apart from taking back its receipt', async () => {
    const { step, reply } = await sent();
    step.onAttemptStarted({ kind: 'attempt', at: 0, attempt: 2, atMs: 0, sent: true });
    expect((await reply({ error })).entry).toBeUndefined();

    step.requests.onReceipt({ at: 0, attempt: 1 });

    expect((await reply({ error })).entry).toMatchObject({ receipt: { at: 0, attempt: 1, isAnswered: true } });
  });

  it.each([
    ['its handler has refused the request', {}, 'failed', true],
    ['its handler has returned poison()', { isAbandoned: true, isRefusal: true }, 'failed', true],
    ['its request was dead-lettered', { isAbandoned: true }, 'stuck', false],
  ])('fails as refused only if it cannot have had an effect: %s', async (_, fields, kind, isRefusal) => {
    const { entry } = await (await sent()).reply({ error, retry: false, ...fields });

    expect([entry?.kind, 'isRefusal' in entry!]).toEqual([kind, isRefusal]);
  });

  it.each([
    [1_999, { askingStep: 0 }],
    [2_000, { kind: 'failed' }],
  ])('with a receipt asks again only before its grace period ends at 2,000 ms: at %i ms', async (nowMs, entry) => {
    const { step } = await sent();
    step.requests.onReceipt({ at: 0, attempt: 1 });
    step.onOverdue(1_000, 1_500);

    expect(replyTimeoutEntry(step, at(nowMs), 2_000)).toMatchObject(entry);
  });

  it.each([
    ['is not', 'has only begun', { hasBegun: true }, undefined],
    ['is', 'has begun and was cancelled', { hasBegun: true, isCancelled: true }, true],
    ['is', 'has begun and asks again', { hasBegun: true, isAskingAgain: true }, true],
    ['is not', 'was cancelled before it began', { isCancelled: true }, undefined],
  ])('%s shown as awaited for its compensation if it %s', async (_verb, _case, state, isAwaitedForCompensation) => {
    const { step } = await sent();

    expect(describeWaits([withState(step, state)], () => false)).toEqual([
      { command: 'step', name: 'card', untilMs: 1_000, isAwaitedForCompensation },
    ]);
  });
});

describe('the start of a child', () => {
  const child: Code = (flow) => flow.child('bill', null, { id: 'b' });
  /** Returns the entry, and each outgoing event with its message id. */
  async function startOf(execution: Execution, state: object = {}, newest: MessageDependencies['newest'] = ignore) {
    const command = withState(execution.commands[0] as ChildCommand, state);
    const { entry, outgoing } = await buildChildStart(execution, command, rows, { clock, newest, onChild: ignore });
    const decode = (payload: string | null) => JSON.parse(atob(payload!)) as StartEvent;
    return { entry, outgoing: outgoing.map(({ messageId, message }) => ({ ...decode(message.payload), messageId })) };
  }

  it.each([
    ['a local child that is sent again', ['bill'], false, 2, 'workflow/main/a/1/0@seed/2'],
    ['a local child that was deferred', ['bill'], true, 1, 'workflow/main/a/1/0@seed/1'],
    ['the child of another service', [], false, 2, 'workflow/main/a/1/0@seed'],
  ])(
    'counts its attempts, and gets a new message id only for the store: %s',
    async (_, names, isStartDeferred, attempt, messageId) => {
      const start = await startOf(await begun(child, { deps: { names } }), { isStartDeferred });

      expect(start).toMatchObject({ entry: { attempt }, outgoing: [{ messageId }] });
    },
  );

  it.each([
    ['is new', undefined, ['restart', undefined]],
    ['had the same input', { hasSameInput: true }, ['resume', true]],
    ['had an unknown input', {}, ['resume', undefined]],
    ['had another input', { hasSameInput: false }, ['restart', undefined]],
  ])('in a retry resumes the earlier child unless its input has changed: the child %s', async (_, earlier, fields) => {
    const execution = withState(await begun(child, { record: { retries: 1 } }), { origin: {} });
    withState((execution.commands[0] as ChildCommand).child, { earlier });

    const { retry, hasSameInput } = (await startOf(execution)).outgoing[0]!;

    expect([retry, hasSameInput]).toEqual(fields);
  });

  it.each<[string, Code, object]>([
    ['is awaited', child, { oldestVersion: 1 }],
    ['is detached', (flow) => flow.startChild('bill', null), { oldestVersion: 1, detached: true }],
    ['is registered here', (flow) => flow.child('main', null), { version: 3 }],
  ])('has only the fields that apply to a child that %s', async (_, code, fields) => {
    const execution = await begun(code);
    const newest = (name: string) => (name === 'main' ? runnableWorkflow(name, { version: 3 }) : undefined);

    const start = await startOf(execution, {}, newest);

    const { version, oldestVersion, detached } = start.outgoing[0]!;
    expect({ version, oldestVersion, detached }).toEqual(fields);
  });

  it.each([
    [1, Infinity],
    [2, 60_000],
  ])('in another service is repeated, in journal format %i, after %d ms', async (format, resendMs) => {
    const execution = await begun(child, { format, deps: { names: [] } });

    expect(childStartResendAtMs(execution.commands[0] as ChildCommand, execution)).toBe(resendMs);
  });

  it.each([
    ['a workflow that was never retried', { run: 3, runOffset: 1 }, undefined, [undefined, undefined]],
    ['a run that continues a retry', { run: 3, retries: 1 }, undefined, [undefined, undefined]],
    ['a retry of the first run', { run: 2, retries: 1 }, { firstRun: 1 }, ['restart', undefined]],
    ['a retry of the third run', { run: 4, retries: 1 }, { firstRun: 3 }, ['restart', { first: 1, last: 2 }]],
    [
      'the third run since a start over',
      { run: 4, retries: 1, runOffset: 1 },
      undefined,
      ['restart', { first: 2, last: 3 }],
    ],
  ])('says which earlier children it may run again, in %s', async (_, record, origin, fields) => {
    const { outgoing } = await startOf(withState(await begun(child, { record }), { origin }));
    const { retry, finishedRuns } = outgoing[0]!;

    expect([retry, finishedRuns]).toEqual(fields);
  });

  it.each([
    ['starts over', { retries: 1 }, { isStartDeferred: true }, ['start', 'skipped']],
    ['was sent with its command', { retries: 1 }, {}, ['start']],
    ['belongs to a fork', {}, { isStartDeferred: true }, ['start']],
  ])(
    'is followed by the signals that a retry has skipped only if the child starts over: it %s',
    async (_, record, state, names) => {
      const execution = await begun(
        (flow, work) => {
          const started = child(flow, work);
          const bill = flow.handle('bill', 'b');
          return flow.all([started, bill.signal('skipped', 1), bill.cancel(), bill.signal('new', 1)]);
        },
        { record },
      );
      for (const place of [1, 2]) execution.commands[place]!.place = place;

      const { outgoing } = await startOf(withState(execution, { origin: {} }), state);

      expect(outgoing).toMatchObject(names.map((name) => (name === 'start' ? { kind: name } : { name })));
    },
  );
});

describe('a command that its scope has stopped', () => {
  const step: Code = (_, work) => work('charge');
  const child: Code = (flow) => flow.child('bill', null);

  it.each<[string, Code, object, boolean]>([
    ['a new step', step, {}, true],
    ['a step that has had an attempt', step, { attempts: 1 }, false],
    ['a cleanup step', (_, work) => work('charge', { onCancel: 'finish' }), {}, false],
    ['a step with a kept key', step, { keptKey: KEPT_KEY }, true],
    ['a step that reruns, without a kept key', step, { isRerunning: true }, true],
    ['a step that reruns with its kept key', step, { isRerunning: true, keptKey: KEPT_KEY }, false],
    ['a step whose handler had begun', step, { keptKey: { ...KEPT_KEY, hasBegun: true } }, false],
    ['a publish', (flow) => flow.publish('news', 1), {}, false],
    ['a child that was started', child, {}, false],
    ['a child that has yet to start', child, { isStartDeferred: true }, true],
  ])('is skipped by a retry only if it can have had no effect: %s', async (_, code, state, isSkipped) => {
    const execution = withState(await begun(code), { resultsFromEarlierRun: { nextEntry: ignore } });
    withState(execution.commands[0]!, { ...STOPPED, ...state });

    expect(immediateResultEntry(execution, 0)?.kind).toBe(isSkipped ? 'failed' : undefined);
  });

  it.each([
    [
      'running',
      expect.objectContaining({
        kind: 'failed',
        error: expect.objectContaining({ message: STOPPED.stopReason.message }),
      }),
    ],
    ['sent', undefined],
  ])('ends after the grace period only if it would run again: its attempt is %s', async (kind, entry) => {
    const execution = await begun(step);
    withState(execution.commands[0]!, { ...STOPPED, hasOutlivedBoundedScope: true, attempt: { kind } });

    expect(outlivedStepEntry(execution, 0)).toEqual(entry);
  });
});

it.each([
  ['a running workflow', 4, {}, {}, true],
  ['an older journal', 3, {}, {}, false],
  ['a blocked run', 4, IS_BLOCKED, {}, false],
  ['a run that has yet to receive its cancellation', 4, { acceptsUpdates: false }, {}, false],
  ['a retry that still has kept results', 4, HAS_KEPT_RESULTS, {}, false],
  ['a stopped scope', 4, {}, STOPPED, false],
  ['a backoff after a crash', 4, {}, { attempt: { kind: 'running', nextMs: 10_000 } }, false],
])(
  'a map item in a long backoff frees its slot only if the next item may start: in %s',
  async (_, format, run, item, isFreed) => {
    const execution = await begun((flow) => flow.map('call', [1, 2, 3], ignore, { concurrency: 2 }), { format });
    await execution.apply({ kind: 'completed', at: 0, atMs: 0, value: 2 });
    withState(execution.open[0]!, { attempt: { kind: 'backing-off', nextMs: 10_000 }, ...item });

    expect(freedSlotEntry(withState(execution, run), 0) !== undefined).toBe(isFreed);
  },
);

/** Gives the entry to a remote step with a compensation, which has this state. */
async function countUnansweredWarnings(state: object, entry: JournalEntry, options: object = {}): Promise<number> {
  const code: Code = (flow) => flow.step('charge', { topic: 'charges', input: 1 }, { compensate: ignore });
  const worker = await activated(code, { options });
  const execution = await worker.replay();
  const leased = await worker.lease();
  withState(execution.commands[0]!, state);
  await new RunRecorder({ kind: 'admitted', leased, execution, wasReplayed: true }, worker.deps, ignore).advance(entry);
  return worker.countLogs('received no reply');
}

it.each([
  ['a result just before the end of its wait', { late: {} }, 2_000, 0],
  ['no reply, and is stopped before the end of its wait', {}, 1_999, 0],
  ['no reply by the end of its wait', {}, 2_000, 1],
])(
  'the worker warns of an overdue remote step only if it has waited in vain: the step has %s',
  async (_, fields, atMs, count) => {
    const state = { attempt: { kind: 'overdue', dueMs: 2_000 } };

    expect(await countUnansweredWarnings(state, { kind: 'failed', at: 0, atMs, error, ...fields })).toBe(count);
  },
);

it.each<[string, object, object, number | undefined, object]>([
  ['has no timeout', {}, {}, undefined, {}],
  ['has no compensation', { timeoutMs: 1_000 }, {}, undefined, { expiresMs: 1_200 }],
  [
    'has a compensation',
    { timeoutMs: 1_000, compensate: ignore },
    {},
    undefined,
    { expiresMs: 1_200, wantsReceipt: true },
  ],
  [
    'asks again before its grace period ends',
    { timeoutMs: 1_000 },
    { isAskingAgain: true },
    undefined,
    { expiresMs: 500 },
  ],
  ['repeats its request', {}, { isSent: true, attempts: 1 }, undefined, {}],
  ['renews its request', {}, { isSent: true, attempts: 1 }, 1, { attempt: 2, isRenewal: true }],
])(
  'a request at 200 ms has only the fields that its step needs: the step %s',
  async (_, options, state, expiredAttempt, fields) => {
    const once = { ...options, redelivery: { maxDeliveries: 1 } };
    const execution = await begun((flow) => flow.step('charge', { topic: 'charges', input: 1 }, once));
    const step = withState(execution.commands[0] as StepCommand, state);
    const times = { atMs: 200, expiredAttempt, graceEndMs: 500 };

    const attempt = await buildRemoteStepAttempt(execution, step, step.step.remote!, rows, times);

    const { entry, outgoing } = attempt as Exclude<typeof attempt, 'blocked'>;
    const { wantsReceipt } = JSON.parse(outgoing[0]!.message.properties[STEP_ADDRESS_PROPERTY]!) as {
      wantsReceipt?: true;
    };
    expect({ ...entry, wantsReceipt }).toEqual({
      kind: 'attempt',
      at: 0,
      attempt: 1,
      atMs: 200,
      sent: true,
      ...fields,
    });
  },
);

it.each<[string, Code, number]>([
  ['its child', (flow) => flow.child('bill', null), Infinity],
  ['another workflow', (flow) => flow.handle('bill', 'b').result(), 60_000],
])('in one service, a run polls for a result only if it is not the parent: it awaits %s', async (_, code, dueMs) => {
  const worker = await activated(code, { deps: { names: ['bill'] } });

  expect(worker.state.wakeMs ?? Infinity).toBe(dueMs);
});

it.each([
  ['gets a warning if it was asking again', true, 1],
  ['gets no warning if it was not asking again', false, 0],
])('a step that fails at the end of a grace period %s', async (_, isAskingAgain, count) => {
  const options = { timeoutMs: 100, graceMs: 100 };

  expect(await countUnansweredWarnings({ isAskingAgain }, { kind: 'failed', at: 0, atMs: 200, error }, options)).toBe(
    count,
  );
});
