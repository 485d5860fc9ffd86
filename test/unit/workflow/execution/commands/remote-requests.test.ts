// When the requests of a remote step expire, and how long the step waits for their replies. An attempt takes 100 ms.
import { expect, it } from 'vitest';
import type { StepCommand } from '../../../../../src/workflow/execution/commands/step.js';
import { COMPENSATED, REMOTE, builtStep, type BuiltStep } from '../../../../support/workflow/built-commands.js';
import { TIMED_OUT, attempted, retried } from '../../../../support/workflow/built-runs.js';

type Event = ReturnType<typeof attempted | typeof retried>;

const sent = (attempt: number, atMs: number, fields = {}) => attempted(0, { attempt, atMs, sent: true, ...fields });
const renewal = (attempt: number, atMs: number) => sent(attempt, atMs, { isRenewal: true, expiresMs: 900 });
const timedOut = (atMs: number) => retried(0, { atMs, nextMs: atMs + 10, error: TIMED_OUT });
const refused = (atMs: number) => retried(0, { atMs, nextMs: atMs + 10 });

function stepAfter(events: Event[], options: BuiltStep = {}) {
  const step = builtStep({ ...REMOTE, ...options });
  for (const event of events) {
    if (event.kind === 'attempt') step.onAttemptStarted(event);
    else step.onAttemptFailed(event);
  }
  return step;
}

function awaitsReplyWhenStopped(step: StepCommand): boolean {
  step.onScopeStopped(new Error('stopped'));
  return step.applyEarlierStop() === 'await-reply';
}

it.each<[string, BuiltStep, number | undefined, number, number, number | undefined]>([
  ['a request lasts for its attempt', {}, undefined, 50, Infinity, 100],
  ['a request ends with the wait of its run', {}, undefined, 50, 80, 30],
  ['a compensation never expires', { kind: 'compensate' }, undefined, 50, Infinity, undefined],
  ['a cleanup never expires', { isCleanup: true }, undefined, 50, Infinity, undefined],
  ['a renewal lasts for all attempts and backoffs', {}, 1, 100, Infinity, 320],
  ['a renewal also lasts for the late reply that would be compensated', COMPENSATED, 1, 100, Infinity, 420],
  ['a renewal never expires if the clock of the handler is ahead', {}, 1, 99, Infinity, undefined],
])('%s', (_, options, ...row) => {
  const [expiredAttempt, nowMs, endMs, lifetimeMs] = row;
  const { requests } = stepAfter([sent(1, 0, { expiresMs: 100 })], options);

  expect(requests.nextLifetimeMs(expiredAttempt, nowMs, endMs)).toBe(lifetimeMs);
});

it.each<[string, Event[], number]>([
  ['an attempt is left', [renewal(1, 0), timedOut(100), sent(2, 110)], 210],
  ['the last attempt is a renewal', [sent(1, 0), timedOut(100), sent(2, 110), timedOut(210), renewal(3, 220)], 900],
  ['a renewal is unanswered', [renewal(1, 0), timedOut(100), sent(2, 110), timedOut(210), sent(3, 220)], 900],
  ['the renewal was answered', [renewal(1, 0), refused(100), sent(2, 110), timedOut(210), sent(3, 220)], 320],
  ['a renewal was followed by a crash', [refused(0), refused(0), renewal(3, 0), sent(4, 50)], 900],
])('only the last attempt waits for an unanswered renewal to expire: %s', (_, events, dueMs) => {
  expect(stepAfter(events).dueMs).toBe(dueMs);
});

it('a step without a timeout waits for ever', () => {
  expect(stepAfter([sent(1, 0)], { timeoutMs: undefined }).dueMs).toBeUndefined();
});

it('only the attempts before a renewal count as renewed', () => {
  const { requests } = stepAfter([sent(1, 0), timedOut(100), renewal(2, 110)]);

  expect([1, 2].map((attempt) => requests.isRenewed(attempt))).toEqual([true, false]);
});

it.each<[string, Event[], number]>([
  ['expires', [sent(1, 0, { expiresMs: 100 })], 200],
  ['has no expiry', [sent(1, 0)], 320],
  ['follows an unanswered renewal', [renewal(1, 0), timedOut(0), sent(2, 0, { expiresMs: 100 })], 900],
  ['follows an answered renewal', [renewal(1, 0), refused(0), sent(2, 0, { expiresMs: 100 })], 200],
])('a late reply may arrive for as long as a handler can run, if the request %s', (_, events, lastMs) => {
  expect(stepAfter(events).requests.lastReplyMs(100)).toBe(lastMs);
});

it.each([
  ['a timeout', timedOut(100), true],
  ['a failure', refused(100), false],
])(
  'a handler that has sent a receipt may still run only until it answers: its attempt ends with %s',
  (_, end, hasBegun) => {
    const step = stepAfter([sent(1, 0)]);
    step.requests.onReceipt({ at: 0, attempt: 1 });
    step.onAttemptFailed(end);
    expect(step.hasBegun).toBe(hasBegun);
    step.requests.onReceipt({ at: 0, attempt: 1, isAnswered: true });

    expect(step.hasBegun).toBe(false);
  },
);

it.each<[string, Event[], BuiltStep, boolean, number | undefined]>([
  ['timed out', [sent(1, 0, { expiresMs: 100 }), timedOut(100)], COMPENSATED, true, 200],
  ['was refused', [sent(1, 0), refused(100)], COMPENSATED, false, undefined],
  ['has no compensation', [sent(1, 0), timedOut(100)], {}, false, undefined],
  ['was never sent', [], COMPENSATED, false, undefined],
])('a stopped step that %s waits only for a reply that it must compensate', (_, events, options, waits, dueMs) => {
  const step = stepAfter(events, options);

  expect([awaitsReplyWhenStopped(step), step.dueMs]).toEqual([waits, dueMs]);
});

it('a stopped step whose handler had begun before a retry waits for its reply without a due time', () => {
  const step = stepAfter([], COMPENSATED);
  step.keptKey = { key: 'k', requests: [], hasBegun: true };

  expect([awaitsReplyWhenStopped(step), step.dueMs]).toEqual([true, undefined]);
});

it('a stopped step asks again only after it has waited in vain for a handler that has begun', () => {
  const step = stepAfter([sent(1, 0, { expiresMs: 100 }), timedOut(100)], COMPENSATED);
  step.requests.onReceipt({ at: 0, attempt: 1 });
  step.onAskingAgain();
  expect([awaitsReplyWhenStopped(step), step.dueMs]).toEqual([true, 200]);
  step.onAskingAgain();

  expect([awaitsReplyWhenStopped(step), step.dueMs, step.nextMs]).toEqual([true, undefined, 110]);
});
