// What a cancellation, a stopped scope and a failed run do to each kind of open command.
import { describe, expect, it } from 'vitest';
import type { JournalEntry } from '../../../../../src/core/formats/workflow-journal.js';
import { CancellationScope } from '../../../../../src/workflow/execution/cancellation-scope.js';
import type { Command } from '../../../../../src/workflow/execution/command.js';
import { ChildCommand } from '../../../../../src/workflow/execution/commands/child.js';
import type { StepCommand } from '../../../../../src/workflow/execution/commands/step.js';
import { RuleAdoption } from '../../../../../src/workflow/old-formats/rule-adoption.js';
import { attemptFailedEntry, refusalEntry } from '../../../../../src/workflow/execution/step-end.js';
import {
  actionOnCancel,
  actionOnRunClose,
  actionOnScopeStop,
} from '../../../../../src/workflow/execution/sagas/stop-rules.js';
import {
  COMPENSATED,
  REMOTE,
  builtStep,
  commandContext,
  type BuiltStep,
} from '../../../../support/workflow/built-commands.js';
import { DECLINED, attempted, completed, issued, marker, retried } from '../../../../support/workflow/built-runs.js';

const RERUN: BuiltStep = { ...COMPENSATED, onCancel: 'rerun', rerunsOnCancel: true };

function running(options: BuiltStep = {}): StepCommand {
  const step = builtStep(options);
  step.onAttemptStarted(attempted(0, options.remote && { sent: true }));
  return step;
}

function backingOff(options: BuiltStep): StepCommand {
  const step = running(options);
  step.onAttemptFailed(retried(0));
  return step;
}

function child(spec: object = {}, isStartDeferred = false, isSaga = false): Command {
  const command = new ChildCommand(
    0,
    'part',
    { name: 'part', id: 'p', input: 1, attributes: {}, ...spec },
    { ...commandContext(), isSaga },
  );
  return Object.assign(command, { isStartDeferred });
}

const publish = () => Object.assign(child(), { kind: 'publish' }) as Command;

it.each<[string, string, () => Command]>([
  ['a step that has not begun', 'reject reject withdraw', () => builtStep(COMPENSATED)],
  ['a running step', 'await abandon await', () => running()],
  ['a running step with a compensation', 'await await await', () => running(COMPENSATED)],
  ['a step in its backoff', 'reject reject withdraw', () => backingOff({})],
  ['a step with a compensation in its backoff', 'await await await', () => backingOff(COMPENSATED)],
  ["the same with onCancel: 'stop'", 'reject reject withdraw', () => backingOff({ ...COMPENSATED, onCancel: 'stop' })],
  ['the same with a transaction', 'reject reject withdraw', () => backingOff({ ...COMPENSATED, effects: {} as never })],
  ['a rerun in its backoff', 'await await await', () => backingOff(RERUN)],
  ['a rerun without a compensation', 'await await await', () => backingOff({ rerunsOnCancel: true })],
  ['a rerun that has not begun', 'reject reject withdraw', () => builtStep(RERUN)],
  ['a rerun in its backoff in format 3', 'reject reject withdraw', () => backingOff({ ...RERUN, format: 3 })],
  ['a step that has not begun in format 2', 'reject reject await', () => builtStep({ format: 2 })],
  ['a cleanup that has not begun', 'await await await', () => builtStep({ isCleanup: true })],
  ['a remote step', 'reject reject await', () => running(REMOTE)],
  ['a remote step in format 3', 'await reject await', () => running({ ...REMOTE, format: 3 })],
  ['a remote step with a compensation', 'await await await', () => running({ ...REMOTE, ...COMPENSATED })],
  ['a publish', 'await abandon await', publish],
  ['a child', 'reject reject withdraw', () => child()],
  ['a child with a compensation', 'await await cancel', () => child(COMPENSATED)],
  ['the child of a saga', 'await await cancel', () => child({}, false, true)],
  ['a child whose start has not been sent', 'reject reject withdraw', () => child(COMPENSATED, true)],
])('for %s, a cancellation, a stopped scope and a failure mean "%s"', (_, expected, create) => {
  const actions = [
    actionOnCancel(create()),
    actionOnScopeStop(create(), false),
    actionOnRunClose(create(), true, false),
  ];

  expect(actions.join(' ')).toBe(expected);
});

it.each<[string, string, () => Command]>([
  ['a step', 'abandon await', () => builtStep()],
  ['a step with a compensation', 'await await', () => builtStep(COMPENSATED)],
  ['a child', 'abandon await', () => child()],
  ['a step in format 3', 'abandon withdraw', () => builtStep({ format: 3 })],
])('for %s whose result a retry keeps, a stopped scope and a failure mean "%s"', (_, expected, create) => {
  expect(`${actionOnScopeStop(create(), true)} ${actionOnRunClose(create(), true, true)}`).toBe(expected);
});

it('a run that returns awaits its steps and children, but not the result of another workflow', () => {
  const commands = [builtStep(), child(), child({ awaits: 'result' })];

  expect(commands.map((each) => actionOnRunClose(each, false, false))).toEqual(['await', 'await', 'withdraw']);
});

it.each([
  ['a local step', true, {}],
  ['a local step in format 3', true, { format: 3 }],
  ['a remote step', true, REMOTE],
  ['a remote step in format 3', false, { ...REMOTE, format: 3 }],
  ['a rerun', false, RERUN],
])('a stop cancels the further attempts of %s: %s', (_, isCancelled, options) => {
  const step = running(options);
  step.stop('cancellation');

  expect(step.isCancelled).toBe(isCancelled);
});

it.each([
  ['a rerun that holds the run', RERUN, undefined, 'ready'],
  ['a rerun whose commit is unknown', RERUN, 'STORE_COMMIT_UNKNOWN', 'stuck'],
  ['any other step that holds the run', COMPENSATED, undefined, 'stuck'],
])('a stop retries a stuck step only if it is a rerun that is safe to repeat: %s', (_, options, code, state) => {
  const step = running(options);
  step.onStuck({ kind: 'stuck', at: 0, atMs: 0, error: { ...DECLINED, code } });
  step.stop('cancellation');

  expect(step.attempt.kind).toBe(state);
});

it.each<[string, BuiltStep, boolean, string]>([
  ['a step', {}, false, 'failed'],
  ['a step that holds', { onExhausted: 'hold' }, false, 'stuck'],
  ['a stopped step that holds', { onExhausted: 'hold' }, true, 'failed'],
  ['a stopped rerun', RERUN, true, 'stuck'],
  ['a step with a compensation', COMPENSATED, false, 'stuck'],
  ['a stopped step with a compensation', COMPENSATED, true, 'stuck'],
  ["the same with onExhausted: 'fail'", { ...COMPENSATED, onExhausted: 'fail' }, true, 'failed'],
  ['a transactional step with a compensation', { ...COMPENSATED, effects: {} as never }, false, 'failed'],
])('the last attempt of %s fails or holds the run', (_, options, isStopped, kind) => {
  const step = backingOff(options);
  step.onAttemptFailed(retried(0));
  step.onAttemptStarted(attempted(0, { attempt: 3 }));
  if (isStopped) step.stop('cancellation');

  expect(attemptFailedEntry(step, new Error('down'), { nowMs: 0, random: () => 0 }, undefined).kind).toBe(kind);
});

it('a step is marked as refused, but a compensation that refuses needs manual intervention', () => {
  expect(refusalEntry(builtStep(), new Error('no'), 0)).toMatchObject({ kind: 'failed', isRefusal: true });
  expect(refusalEntry(builtStep({ kind: 'compensate' }), new Error('no'), 0)).toEqual({
    kind: 'stuck',
    at: 0,
    atMs: 0,
    error: expect.objectContaining({ message: 'no' }) as unknown,
  });
});

describe('the rule that lets stopped work finish', () => {
  function ruleIn(turn: number, journal: JournalEntry[] = [marker()]) {
    const rule = new RuleAdoption({ ...commandContext(), turn }, 'settlingAfterStop');
    rule.expect(journal, true);
    return rule;
  }

  it('is recorded once, when it first makes a difference', () => {
    const rule = ruleIn(1);
    const counts = [rule.takeNewMarkers(0).length];
    for (let use = 0; use < 2; use++) counts.push(rule.adopt() ? rule.takeNewMarkers(0).length : -1);

    expect(counts).toEqual([0, 1, 0]);
  });

  it.each([
    [2, false],
    [3, true],
  ])('applies from its recorded turn on, so in turn %i: %s', (turn, applies) => {
    const rule = ruleIn(turn, [marker(), marker({ format: 6, settlesFromTurn: 3 })]);

    expect([rule.adopt(), rule.takeNewMarkers(0)]).toEqual([applies, []]);
  });

  it('does not change the turns that an older worker has finished', () => {
    const journal = [marker(), issued(0, 'step', 'a', { turn: 0 }), completed(0), issued(1, 'step', 'b', { turn: 1 })];

    expect([1, 2].map((turn) => ruleIn(turn, journal).adopt())).toEqual([false, true]);
  });
});

describe('a nested scope', () => {
  function nested(outerFields: Partial<CancellationScope>, innerFields: Partial<CancellationScope> = {}) {
    const outer = Object.assign(new CancellationScope('outer', undefined), outerFields);
    return { outer, inner: Object.assign(new CancellationScope('inner', outer), innerFields) };
  }

  it.each([
    ['running', false, undefined],
    ['completed', false, undefined],
    ['failing', false, 'outer'],
    ['failing', true, undefined],
  ] as const)('in a %s scope (cleanup: %s) is ended by %s', (phase, isCleanup, name) => {
    expect(nested({ phase }, { isCleanup }).inner.endedScope?.name).toBe(name);
  });

  it.each([
    ['running', 50],
    ['completed', Infinity],
  ] as const)('in a %s scope has a grace period that ends at %d', (phase, endMs) => {
    expect(nested({ phase, deadline: { state: 'open', graceEndMs: 50 } }).inner.graceEndMs).toBe(endMs);
  });

  it('is stopped with the enclosing scope unless it is cleanup, and never stops that scope', () => {
    const plain = nested({});
    const cleanup = nested({}, { isCleanup: true });

    expect(plain.outer.reaches(plain.inner)).toBe(true);
    expect([cleanup.outer.reaches(cleanup.inner), plain.inner.reaches(plain.outer)]).toEqual([false, false]);
  });
});
