// How pauses, holds and a late worker move a workflow's timeout of 1,000 ms.
import { describe, expect, it } from 'vitest';
import type { JournalEntry, WorkflowWait } from '../../../../../src/core/formats/workflow-journal.js';
import { createCallbackWakeUp } from '../../../../../src/workflow/storage/events/barrier-event.js';
import { createTimeoutExtensionEvent } from '../../../../../src/workflow/storage/events/timeout-extension.js';
import {
  catchUpEndMs,
  dueMsOfDeadline,
  nextDeadlineMs,
} from '../../../../../src/workflow/worker/commands/workflow-timeout.js';
import {
  extensionForHold,
  extensionForPause,
  storedExtension,
} from '../../../../../src/workflow/worker/inbox/timeout-extensions.js';
import { builtRun } from '../../../../support/workflow/built-runs.js';
import {
  CANCEL,
  HOLD,
  IS_BLOCKED,
  PAUSE,
  RESUME,
  activated,
  begun,
  ignore,
  inboxOf,
  signal,
  withState,
  type Code,
  type TestEvent,
} from '../../../../support/workflow/manual-worker.js';
import { runnableWorkflow } from '../../../../support/workflow/worker-parts.js';

const options = { timeoutMs: 1_000 };
const RECORD = builtRun('running', [], [], { createdMs: 0, runStartedMs: 0 }).record;

it.each([
  [500, 200],
  [501, 0],
])('an extension that was counted until 500 ms gives a retry from %i ms another %i ms', (retriedMs, totalMs) => {
  const event = createTimeoutExtensionEvent({ totalMs: 200, countedUntilMs: 500, isHeld: false }, 'id');

  expect(storedExtension({ ...RECORD, retriedMs }, inboxOf(RECORD, [event])).totalMs).toBe(totalMs);
});

describe('a pause from 100 ms to 500 ms', () => {
  interface Paused {
    readonly waits?: readonly WorkflowWait[];
    readonly journal?: readonly object[];
    readonly events?: readonly TestEvent[];
    readonly timeoutMs?: number;
  }
  const SIGNAL: WorkflowWait[] = [{ command: 'signal', name: 'go' }];
  const STEP: WorkflowWait[] = [{ command: 'step', name: 'charge' }];
  const sleepUntil = (untilMs: number): WorkflowWait[] => [{ command: 'sleep', name: 'nap', untilMs }];
  const command = (at: number, name: string) => ({ kind: 'command', at, name, atMs: 50 });
  const sent = (at: number) => ({ kind: 'attempt', at, sent: true, atMs: 50 });
  const reply = (payload: object): TestEvent => ({ kind: 'step-done', payload, atMs: 300 });

  it.each<[string, Paused, number | undefined]>([
    ['a sleep ends at 499 ms', { waits: sleepUntil(499) }, 1],
    ['a sleep ends at 500 ms', { waits: sleepUntil(500) }, undefined],
    ['a sleep ends at the deadline', { waits: sleepUntil(300), timeoutMs: 300 }, undefined],
    [
      'the run was cancelled, and its cleanup is due at the deadline',
      { waits: sleepUntil(300), timeoutMs: 300, journal: [{ kind: 'cancelled', atMs: 50 }] },
      undefined,
    ],
    [
      'the run had timed out, and its cleanup is due',
      { waits: sleepUntil(300), timeoutMs: 50, journal: [{ kind: 'cancelled', timeoutMs: 50, atMs: 50 }] },
      200,
    ],
    ['the run waits for a signal', { waits: SIGNAL }, undefined],
    ['the run waits for a child', { waits: [{ command: 'child', name: 'bill' }] }, undefined],
    ['the run waits for a permit', { waits: [{ command: 'sleep', name: 'a permit', limiter: 'all' }] }, undefined],
    ['the run waits for another release', { waits: [{ ...SIGNAL[0]!, handover: { sinceMs: 0 } }] }, 400],
    ['the run lists 99 signal waits', { waits: Array.from({ length: 99 }, () => SIGNAL[0]!) }, undefined],
    ['the list of waits is full', { waits: Array.from({ length: 100 }, () => SIGNAL[0]!) }, 400],
    ['a signal arrives at 300 ms', { waits: SIGNAL, events: [signal('go', { atMs: 300 })] }, 200],
    [
      'a signal arrived with the last entry',
      { waits: SIGNAL, journal: [command(0, 'go')], events: [signal('go', { atMs: 50 })] },
      400,
    ],
    [
      'the code has passed over a signal',
      { waits: SIGNAL, journal: [command(0, 'go')], events: [signal('go', { atMs: 49 })] },
      undefined,
    ],
    [
      'a callback is answered at 300 ms',
      { waits: SIGNAL, events: [{ ...createCallbackWakeUp('key', 'id'), atMs: 300 }] },
      200,
    ],
    [
      'the barrier of a timer arrives',
      { waits: SIGNAL, events: [{ kind: 'child-ended', payload: { sentMs: 1 }, atMs: 300 }] },
      undefined,
    ],
    ['a remote step has no reply', { waits: STEP, journal: [command(0, 'charge'), sent(0)] }, undefined],
    [
      'a remote step gets only a receipt',
      { waits: STEP, journal: [command(0, 'charge'), sent(0)], events: [reply({ hasBegun: true })] },
      undefined,
    ],
    [
      'a remote step gets its reply at 300 ms',
      { waits: STEP, journal: [command(0, 'charge'), sent(0)], events: [reply({})] },
      200,
    ],
    [
      'a remote step has failed, and is due again',
      { waits: STEP, journal: [command(0, 'charge'), sent(0), { kind: 'attempt-failed', at: 0, atMs: 50 }] },
      400,
    ],
    [
      'a local step is due beside a remote one',
      { waits: STEP, journal: [command(0, 'charge'), command(1, 'ship'), sent(1)] },
      400,
    ],
  ])(
    'adds only the time for which it has delayed work, if %s',
    (_, { waits = [], journal = [], events = [], ...given }, totalMs) => {
      const run = { workflow: runnableWorkflow('job', { ...options, ...given }), record: { ...RECORD, waits } };
      const inbox = inboxOf(RECORD, [{ ...PAUSE, atMs: 100 }, ...events, { ...RESUME, atMs: 500 }]);

      expect(extensionForPause(run, journal as JournalEntry[], inbox, 900)?.totalMs).toBe(totalMs);
    },
  );

  it('counts until now if another pause has followed its resume', () => {
    const inbox = inboxOf(RECORD, [
      { ...PAUSE, atMs: 100 },
      { ...RESUME, atMs: 500 },
      { ...PAUSE, atMs: 500 },
    ]);

    expect(
      extensionForPause({ workflow: runnableWorkflow('job', options), record: RECORD }, [], inbox, 900)?.totalMs,
    ).toBe(800);
  });
});

describe('a step that holds the run', () => {
  async function held() {
    const worker = await activated((_, work) => work('charge', HOLD), { options });
    await worker.fail('charge');
    return worker;
  }

  it.each([
    ['just before the deadline', { nowMs: 999 }, true],
    ['at the deadline', { nowMs: 1_000 }, undefined],
    ['in a blocked run', IS_BLOCKED, undefined],
    ['in a cancelled run', { isCancelled: true }, undefined],
  ])('stops the timeout only while that can still fire: %s', async (_, state, isHeld) => {
    const execution = withState(await (await held()).replay(), { timeoutExtensionMs: 0, ...state });

    expect(extensionForHold(execution, inboxOf(RECORD, []), 2_000)?.isHeld).toBe(isHeld);
  });

  it('makes the worker log the extension when the hold ends, and not when it begins', async () => {
    const worker = await held();
    expect(worker.countLogs('timeout extended')).toBe(0);

    await worker.advanceTo(300);
    await worker.send(RESUME);

    expect([worker.countLogs('timeout extended'), nextDeadlineMs(await worker.replay())]).toEqual([1, 1_300]);
  });
});

describe('a worker that reads a timely signal only at 1,400 ms', () => {
  async function late(next: Code, more: object = {}) {
    const worker = await activated((flow, work) => flow.signal('go').then(() => next(flow, work)), {
      options: { ...options, ...more },
    });
    await worker.deliver(signal('go'));
    await worker.activate(1_400);
    return worker;
  }

  it.each<[string, Code, object, string]>([
    ['runs a step', (_, work) => work('ship'), {}, 'running'],
    ['sleeps for 399 ms', (flow) => flow.sleep('nap', 399), {}, 'running'],
    ['sleeps for 400 ms', (flow) => flow.sleep('nap', 400), {}, 'cancelled'],
    [
      'sleeps for long in a scope with a short timeout',
      (flow) => flow.scope('s', () => flow.sleep('nap', 900), { timeoutMs: 100 }),
      {},
      'cancelled',
    ],
    [
      'sleeps beside a signal handler',
      (flow) => (flow.onSignal('stop', ignore), flow.sleep('nap', 100)),
      {},
      'cancelled',
    ],
    ['sleeps, and declares an update', (flow) => flow.sleep('nap', 100), { updates: { add: {} } }, 'cancelled'],
  ])('lets the code catch up for 400 ms only if it has work: the code %s', async (_, next, more, status) => {
    expect(await (await late(next, more)).status()).toBe(status);
  });

  it.each([
    [undefined, 1_800],
    [402, 1_401],
    [401, undefined],
  ])(
    'leaves half of any grace period for the cleanup: with graceMs %s, the time to catch up ends at %s',
    async (graceMs, endMs) => {
      const worker = await late((_, work) => work('ship'));
      Object.assign(worker.options, { graceMs });

      expect(catchUpEndMs(await worker.replay())).toBe(endMs);
    },
  );

  it('gives no such time to the cleanup after the timeout', async () => {
    const worker = await late((flow, work) => flow.sleep('nap', 900).catch(() => work('cleanup')));

    expect([(await worker.history()).at(-1), catchUpEndMs(await worker.replay())]).toEqual([
      'attempt cleanup',
      undefined,
    ]);
  });

  it('counts that time from the first command after the deadline, and not from one at the deadline', async () => {
    const execution = await (await late((_, work) => work('ship'))).replay();
    withState(execution.commands[0]!.recorded!, { atMs: 1_000 });

    expect(catchUpEndMs(execution)).toBe(1_800);
  });
});

it.each<[string, object, number | undefined]>([
  ['the timeout', { kind: 'cancelled' }, 1_000],
  ['the end of a step', { kind: 'failed', at: 0 }, 1_500],
  ['a warning', { kind: 'command', at: -1 }, undefined],
])('events go before %s only if they were confirmed before its own deadline', async (_, entry, dueMs) => {
  const execution = await begun((_flow, work) => work('charge'), { options: { ...options, graceMs: 500 } });

  expect(dueMsOfDeadline(execution, entry as JournalEntry)).toBe(dueMs);
});

it.each<[string, Code, number]>([
  ['a cleanup step', (flow, work) => flow.sleep('nap', 5_000).catch(() => work('cleanup')), 61_000],
  [
    'a compensation',
    (flow) => flow.step('book', ignore, { compensate: () => new Promise(ignore) }).then(() => flow.sleep('nap', 5_000)),
    Infinity,
  ],
])('the warning of overdue code is due only for work that a grace period would end: %s', async (_, code, warnMs) => {
  const worker = await activated(code, { options });
  await worker.send(CANCEL);

  expect(nextDeadlineMs(withState(await worker.replay(), { acceptsTimeout: false, canBeStopped: true }))).toBe(warnMs);
});

it('a stuck compensation does not stop the timeout', async () => {
  const execution = await begun((_, work) => work('charge'), { options });
  withState(execution.commands[0]!, { kind: 'compensate', attempt: { kind: 'stuck' } });

  expect(extensionForHold(execution, inboxOf(RECORD, []), 500)).toBeUndefined();
});

it.each<[string, object, TestEvent[], number]>([
  ['is cancelled, and has no timeout', {}, [CANCEL], Infinity],
  ['is not cancelled', options, [], Infinity],
  ['is cancelled, and has a long grace period', { ...options, graceMs: 100_000 }, [CANCEL], 101_000],
])('the next deadline is not a warning of overdue code if the run %s', async (_, given, events, dueMs) => {
  const code: Code = (flow, work) => flow.sleep('nap', 5_000).catch(() => work('cleanup'));
  const worker = await activated((flow, work) => flow.scope('all', async () => code(flow, work)), { options: given });
  await worker.send(...events);

  expect(nextDeadlineMs(withState(await worker.replay(), { acceptsTimeout: false, canBeStopped: true }))).toBe(dueMs);
});
