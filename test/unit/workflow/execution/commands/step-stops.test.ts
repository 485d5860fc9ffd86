// What each stop does to a step, by the step's options and the state of its attempts.
import { memoryOutbox } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import {
  decideAfterFailedAttempt,
  decideStop,
  type FailureDecision,
  type Stop,
  type StopDecision,
} from '../../../../../src/workflow/execution/commands/step-stops.js';
import type { StepCommand } from '../../../../../src/workflow/execution/commands/step.js';
import { COMPENSATED, REMOTE, builtStep, type BuiltStep } from '../../../../support/workflow/built-commands.js';
import { DECLINED, TIMED_OUT, attempted, retried } from '../../../../support/workflow/built-runs.js';

const RERUN: BuiltStep = { onCancel: 'rerun', rerunsOnCancel: true };
const STOPPED_WITH_UNDO: BuiltStep = { ...COMPENSATED, onCancel: 'stop' };
const REMOTE_WITH_UNDO: BuiltStep = { ...REMOTE, ...STOPPED_WITH_UNDO };

const OPTIONS = {
  'no options': {},
  'a compensation': COMPENSATED,
  "a compensation and onCancel: 'stop'": STOPPED_WITH_UNDO,
  'a compensation and a transaction': { ...COMPENSATED, effects: memoryOutbox().effects() },
  'a compensation in format 3': { ...COMPENSATED, format: 3 },
  "onCancel: 'rerun'": RERUN,
  "onCancel: 'rerun' in format 3": { ...RERUN, format: 3 },
  'a remote handler': REMOTE,
  'a remote handler in format 3': { ...REMOTE, format: 3 },
  "a remote handler, a compensation and onCancel: 'stop'": REMOTE_WITH_UNDO,
  'no options in format 1': { format: 1 },
} satisfies Record<string, BuiltStep>;

const EVENTS = {
  start: (step) => step.onAttemptStarted(attempted(0, { attempt: step.attempts + 1, sent: true })),
  fail: (step) => step.onAttemptFailed(retried(0)),
  defer: (step) => step.onAttemptFailed(retried(0, { spent: false, isDeferred: true, nextMs: 9_000 })),
  'time out': (step) => step.onAttemptFailed(retried(0, { error: TIMED_OUT })),
  'succeed late': (step) => step.onAttemptFailed(retried(0, { error: TIMED_OUT, late: { value: 1 } })),
  'return when aborted': (step) => step.onAttemptFailed(retried(0, { error: TIMED_OUT, late: { isAborted: true } })),
  hold: (step) => step.onStuck({ kind: 'stuck', at: 0, atMs: 0, error: DECLINED }),
  'hold in doubt': (step) =>
    step.onStuck({ kind: 'stuck', at: 0, atMs: 0, error: { ...DECLINED, code: 'STORE_COMMIT_UNKNOWN' } }),
  'keep a key': (step) => void (step.keptKey = { key: 'k', requests: [] }),
  'keep a begun request': (step) => void (step.keptKey = { key: 'k', requests: [], hasBegun: true }),
  'get a receipt': (step) => step.requests.onReceipt({ at: 0, attempt: step.attempts }),
  'ask again': (step) => {
    step.onOverdue(0, 10);
    step.onAskingAgain();
  },
  cancel: (step) => {
    if (step.stop('cancellation') === 'await') step.oweCancellation();
  },
  'stop the scope': (step) => {
    step.onScopeStopped(new Error('stopped'));
    step.stop('scope');
  },
  'fail the run': (step) => void step.stop('failure'),
} satisfies Record<string, (step: StepCommand) => void>;

interface Situation {
  readonly options: keyof typeof OPTIONS;
  readonly events: readonly (keyof typeof EVENTS)[];
}

function stepIn({ options, events }: Situation): StepCommand {
  const step = builtStep(OPTIONS[options]);
  for (const event of events) EVENTS[event](step);
  return step;
}

const STOPS: readonly Stop[] = ['cancellation', 'scope', 'reused-scope', 'failure'];

describe('a step that needs no result, or cannot learn it', () => {
  type Actions = Record<Stop, StopDecision['action']>;
  const BETWEEN_ATTEMPTS: Actions = { cancellation: 'end', scope: 'end', 'reused-scope': 'abandon', failure: 'end' };
  const WITH_KEPT_RESULT: Actions = { ...BETWEEN_ATTEMPTS, 'reused-scope': 'await' };
  const RUNNING: Actions = { cancellation: 'await', scope: 'abandon', 'reused-scope': 'abandon', failure: 'await' };
  const SENT: Actions = { ...BETWEEN_ATTEMPTS, failure: 'await' };

  it.each<Situation & { actions: Actions; state: StopDecision['state'] }>([
    { options: 'no options', events: [], actions: BETWEEN_ATTEMPTS, state: 'cancelled' },
    { options: 'no options', events: ['start'], actions: RUNNING, state: 'cancelled' },
    { options: 'no options', events: ['start', 'fail'], actions: BETWEEN_ATTEMPTS, state: 'cancelled' },
    { options: 'no options', events: ['start', 'hold'], actions: BETWEEN_ATTEMPTS, state: 'cancelled' },
    { options: 'a remote handler', events: ['start'], actions: SENT, state: 'cancelled' },
    { options: 'a remote handler', events: ['start', 'time out'], actions: BETWEEN_ATTEMPTS, state: 'cancelled' },
    {
      options: 'a remote handler in format 3',
      events: ['start'],
      actions: { ...SENT, cancellation: 'await' },
      state: 'unstopped',
    },
    { options: 'a compensation', events: [], actions: WITH_KEPT_RESULT, state: 'cancelled' },
    { options: 'a compensation', events: ['start', 'succeed late'], actions: WITH_KEPT_RESULT, state: 'cancelled' },
    { options: 'a compensation in format 3', events: ['start', 'fail'], actions: WITH_KEPT_RESULT, state: 'cancelled' },
    {
      options: 'a compensation and a transaction',
      events: ['start', 'fail'],
      actions: WITH_KEPT_RESULT,
      state: 'cancelled',
    },
    {
      options: "a compensation and onCancel: 'stop'",
      events: ['start', 'fail'],
      actions: WITH_KEPT_RESULT,
      state: 'cancelled',
    },
    {
      options: "a remote handler, a compensation and onCancel: 'stop'",
      events: ['start', 'fail'],
      actions: WITH_KEPT_RESULT,
      state: 'cancelled',
    },
  ])('with $options after $events is $state, except by a failure', ({ actions, state, ...situation }) => {
    for (const stop of STOPS) {
      const expected = { action: actions[stop], state: stop === 'failure' ? 'unstopped' : state };

      expect(decideStop(stepIn(situation), stop), stop).toEqual(expected);
    }
  });

  it.each<Situation>([
    { options: "onCancel: 'rerun'", events: [] },
    { options: "onCancel: 'rerun'", events: ['start', 'succeed late'] },
    { options: "onCancel: 'rerun' in format 3", events: ['start', 'fail'] },
    { options: "onCancel: 'rerun' in format 3", events: ['start', 'hold'] },
  ])('with $options after $events does not run again', (situation) => {
    for (const stop of STOPS) {
      expect(decideStop(stepIn(situation), stop), stop).toEqual({ action: WITH_KEPT_RESULT[stop], state: 'rerunning' });
    }
  });

  it('stays cancelled at a later stop, although a saga would have waited for it by then', () => {
    const step = stepIn({ options: 'a compensation', events: ['cancel', 'start', 'fail'] });

    expect(decideStop(step, 'scope')).toEqual({ action: 'end', state: 'cancelled' });
    expect(decideStop(step, 'failure')).toEqual({ action: 'end', state: 'cancelled' });
  });
});

describe('a step that can learn its result', () => {
  const AWAITED = { state: 'awaited-by-saga', adopts: 'sagaRule' } as const;
  const RERUNNING = { state: 'rerunning', adopts: 'ruleAdoption' } as const;
  const remote = "a remote handler, a compensation and onCancel: 'stop'";

  it.each<Situation & { decision: Omit<StopDecision, 'action'> }>([
    { options: 'a compensation', events: ['start'], decision: AWAITED },
    { options: 'a compensation', events: ['start', 'fail'], decision: AWAITED },
    { options: 'a compensation', events: ['start', 'return when aborted'], decision: AWAITED },
    { options: 'a compensation', events: ['start', 'hold'], decision: AWAITED },
    { options: 'a compensation', events: ['keep a key'], decision: AWAITED },
    { options: 'a compensation', events: ['start', 'defer'], decision: { ...AWAITED, attemptChange: 'end-backoff' } },
    { options: 'a compensation', events: ['start', 'cancel', 'defer'], decision: { state: 'awaited-by-saga' } },
    { options: "a compensation and onCancel: 'stop'", events: ['start'], decision: { state: 'cancelled' } },
    { options: "onCancel: 'rerun'", events: ['start'], decision: { state: 'rerunning' } },
    { options: "onCancel: 'rerun'", events: ['start', 'fail'], decision: RERUNNING },
    { options: "onCancel: 'rerun'", events: ['start', 'defer'], decision: RERUNNING },
    { options: "onCancel: 'rerun'", events: ['keep a key'], decision: RERUNNING },
    {
      options: "onCancel: 'rerun'",
      events: ['start', 'return when aborted'],
      decision: { ...RERUNNING, adopts: 'sagaRule' },
    },
    { options: "onCancel: 'rerun'", events: ['start', 'hold'], decision: { ...RERUNNING, attemptChange: 'resume' } },
    { options: "onCancel: 'rerun'", events: ['start', 'hold in doubt'], decision: RERUNNING },
    { options: "onCancel: 'rerun'", events: ['start', 'cancel', 'hold'], decision: RERUNNING },
    { options: remote, events: ['start'], decision: { state: 'cancelled' } },
    { options: remote, events: ['keep a begun request'], decision: { state: 'cancelled' } },
    { options: remote, events: ['start', 'time out'], decision: { state: 'cancelled', attemptChange: 'make-overdue' } },
    {
      options: remote,
      events: ['start', 'ask again'],
      decision: { state: 'cancelled', attemptChange: 'make-overdue' },
    },
    { options: remote, events: ['start', 'get a receipt', 'ask again'], decision: { state: 'cancelled' } },
  ])('with $options after $events is awaited as $decision', ({ decision, ...situation }) => {
    const expected = { action: 'await', ...decision };
    const stateAfterFailure = decision.state === 'cancelled' ? 'unstopped' : decision.state;

    expect(decideStop(stepIn(situation), 'cancellation')).toEqual(expected);
    expect(decideStop(stepIn(situation), 'scope')).toEqual(expected);
    expect(decideStop(stepIn(situation), 'failure')).toEqual({ ...expected, state: stateAfterFailure });
  });

  it.each<Situation & { decision: Omit<StopDecision, 'action'> }>([
    { options: 'a compensation', events: ['start', 'fail'], decision: AWAITED },
    { options: "onCancel: 'rerun'", events: ['start', 'fail'], decision: { state: 'rerunning' } },
    { options: "onCancel: 'rerun'", events: ['start', 'hold'], decision: { ...RERUNNING, attemptChange: 'resume' } },
    { options: remote, events: ['start', 'time out'], decision: { state: 'cancelled' } },
  ])('with $options after $events is awaited by a retry as $decision', ({ decision, ...situation }) => {
    expect(decideStop(stepIn(situation), 'reused-scope')).toEqual({ action: 'await', ...decision });
  });
});

it.each<Situation & { decision: FailureDecision }>([
  { options: 'no options', events: ['start', 'fail'], decision: { action: 'retry' } },
  { options: 'no options', events: ['start', 'fail the run', 'fail'], decision: { action: 'retry' } },
  { options: 'no options', events: ['start', 'cancel', 'fail'], decision: { action: 'end' } },
  { options: 'no options in format 1', events: ['start', 'cancel', 'fail'], decision: { action: 'retry' } },
  { options: 'no options in format 1', events: ['start', 'stop the scope', 'fail'], decision: { action: 'end' } },
  { options: "onCancel: 'rerun'", events: ['start', 'stop the scope', 'succeed late'], decision: { action: 'retry' } },
  { options: 'a compensation', events: ['start', 'cancel', 'fail'], decision: { action: 'retry' } },
  { options: 'a compensation', events: ['start', 'cancel', 'succeed late'], decision: { action: 'end' } },
  {
    options: "a remote handler, a compensation and onCancel: 'stop'",
    events: ['start', 'cancel', 'time out'],
    decision: { action: 'await-reply', attemptChange: 'make-overdue' },
  },
])('the failed attempt of a step with $options after $events leads to $decision', ({ decision, ...situation }) => {
  expect(decideAfterFailedAttempt(stepIn(situation))).toEqual(decision);
});

it('a decision changes neither the step nor the rules of its run until the step applies it', () => {
  const step = stepIn({ options: 'a compensation', events: ['start', 'defer'] });
  const observe = () => ({
    state: step.stopState,
    nextMs: step.nextMs,
    markerCount: step.context.sagaRule.takeNewMarkers(0).length,
  });

  decideStop(step, 'cancellation');
  expect(observe()).toEqual({ state: 'unstopped', nextMs: 9_000, markerCount: 0 });
  step.stop('cancellation');

  expect(observe()).toEqual({ state: 'awaited-by-saga', nextMs: 0, markerCount: 1 });
});
