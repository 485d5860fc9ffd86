// The `workflow-kills` campaign detects each kind of violation.
import { expect, it } from 'vitest';
import type { JournalEntry } from '../../../../src/workflow.js';
import { judgedKills, type EndedWorkflow } from '../../../campaign/workflow-kills/kills-judge.js';
import type { Effect } from '../../../campaign/workflow-kills/kills-plan.js';

/** `w0` is an order that completes. */
const COUNT = 1;
const KEY = 'fulfil-order/w0/1';

function command(at: number, kind: 'step' | 'compensate' | 'publish', name: string): JournalEntry {
  return { kind: 'command', at, command: kind, name, atMs: 0 };
}

function attempt(at: number, number = 1): JournalEntry {
  return { kind: 'attempt', at, attempt: number, atMs: 0 };
}

function done(at: number): JournalEntry {
  return { kind: 'completed', at, atMs: 0 };
}

function effect(at: number, what: string, number = 1): Effect {
  return { key: `${KEY}/${at}@s`, attempt: number, what };
}

const JOURNAL = [
  ...[command(0, 'step', 'charge'), attempt(0), attempt(0, 2), done(0)],
  ...[command(1, 'step', 'reserve'), attempt(1), done(1)],
  ...[command(2, 'publish', 'receipts'), done(2)],
];
const EFFECTS = [effect(0, 'charge w0'), effect(0, 'charge w0', 2), effect(1, 'reserve w0')];
const UNDONE = [
  ...JOURNAL.slice(0, 7),
  ...[command(2, 'compensate', 'reserve'), attempt(2), done(2)],
  ...[command(3, 'compensate', 'charge'), attempt(3), done(3)],
];
const UNDOING = [effect(2, 'release w0'), effect(3, 'refund w0')];

function ended(journal: readonly JournalEntry[], more: object = {}): EndedWorkflow {
  const record = {
    name: 'fulfil-order',
    id: 'w0',
    run: 1,
    seed: 's',
    status: 'completed',
    result: { orderId: 'w0', chargeId: 'ch-w0' },
  };
  return { record: { ...record, ...more } as EndedWorkflow['record'], journal };
}

function judged(
  journal: readonly JournalEntry[] = JOURNAL,
  effects: readonly Effect[] = EFFECTS,
  more: object = {},
  receipts: readonly string[] = [`workflow/${KEY}/2@s`],
): readonly string[] {
  return judgedKills(COUNT, [ended(journal, more)], { effects, receipts });
}

it('the workflow-kills check reports no violation when a step attempt is interrupted and then repeated', () => {
  expect(judged()).toEqual([]);
});

it('the workflow-kills check detects a missing or unfinished workflow, and a wrong status or result', () => {
  expect(judgedKills(COUNT, [], { effects: [], receipts: [] })).toEqual(['fulfil-order w0 is not there']);
  expect(judged(JOURNAL, EFFECTS, { status: 'blocked' })).toContainEqual(expect.stringContaining('has not ended'));
  expect(judged(JOURNAL, EFFECTS, { status: 'terminated' })).toContainEqual(
    expect.stringContaining('right is completed'),
  );
  expect(judged(JOURNAL, EFFECTS, { result: 1 })).toEqual([
    expect.stringContaining('the result of fulfil-order w0 is 1'),
  ]);
});

it('the workflow-kills check detects a step that ran again after its result was written to the workflow history', () => {
  expect(judged([...JOURNAL, attempt(1, 2)])).toEqual([`attempt 2 of ${KEY}/1@s began after its end was recorded`]);
  expect(judged([...JOURNAL, done(1)])).toContainEqual('command 1 of fulfil-order w0 has two ends');
  expect(judged(JOURNAL, [...EFFECTS, effect(1, 'reserve w0', 2)])).toEqual([
    `"reserve w0" was done in attempt 2 of ${KEY}/1@s, which is not recorded`,
  ]);
  expect(judged(JOURNAL, [...EFFECTS, effect(1, 'reserve w0')])).toEqual([
    `"reserve w0" was done twice in attempt 1 of ${KEY}/1@s`,
  ]);
});

it("the workflow-kills check allows a remote step's handler to run twice for one attempt", () => {
  expect(judged(JOURNAL, [...EFFECTS, { ...effect(1, 'reserve w0'), remote: true }])).toEqual([]);
});

it('the workflow-kills check detects a side effect of an unfinished step, unless the workflow was cancelled', () => {
  const failed: JournalEntry = {
    kind: 'attempt-failed',
    at: 3,
    attempt: 1,
    atMs: 0,
    spent: true,
    nextMs: 9,
    error: { name: 'E', message: 'm' },
  };
  const open = [...JOURNAL, command(3, 'step', 'more'), attempt(3), failed];
  const effects = [...EFFECTS, effect(3, 'more w0')];
  expect(judged(open, effects)).toEqual([`"more w0" was done, and the end of ${KEY}/3@s is not recorded`]);
  expect(judged([...open, { kind: 'cancelled', atMs: 0 }], effects)).toEqual([]);
});

it('the workflow-kills check detects missing, misordered and unnecessary compensations', () => {
  const w0 = { status: 'failed' };
  const undone = (journal = UNDONE, undoing: readonly Effect[] = UNDOING) =>
    judged(journal, [...EFFECTS, ...undoing], w0, []).filter((problem) => !problem.includes('right is completed'));
  expect(undone()).toEqual([]);
  expect(undone(UNDONE.slice(0, -3), UNDOING.slice(0, 1))).toEqual([
    'fulfil-order w0, failed, has undone reserve; right is reserve, charge',
  ]);
  expect(undone(UNDONE, [UNDOING[1]!, UNDOING[0]!])).toEqual([
    'fulfil-order w0 was undone in another order than its journal says',
  ]);
  expect(undone(UNDONE, [effect(2, 'refund w0'), effect(3, 'release w0')])).toHaveLength(1);
  expect(judged(UNDONE, [...EFFECTS, ...UNDOING], {}, [])).toEqual([
    'fulfil-order w0, completed, has undone reserve, charge; right is ',
  ]);
});

it('the workflow-kills check demands the compensation of a step that got its result after a cancellation', () => {
  const error = { name: 'WorkflowError', message: 'cancelled' };
  const stopped: JournalEntry[] = [
    ...[command(0, 'step', 'charge'), attempt(0), { kind: 'cancelled', atMs: 0 } as const, attempt(0, 2)],
    { kind: 'failed', at: 0, atMs: 0, error, late: { value: { id: 'ch-w0' } } },
  ];
  const problems = (journal: readonly JournalEntry[], effects: readonly Effect[]) =>
    judged(journal, [...EFFECTS.slice(0, 2), ...effects], { status: 'cancelled' }, []).filter(
      (problem) => !problem.includes('right is completed'),
    );

  const refunded = [...stopped, command(1, 'compensate', 'charge'), attempt(1), done(1)];
  expect(problems(refunded, [effect(1, 'refund w0')])).toEqual([]);
  expect(problems(stopped, [])).toEqual(['fulfil-order w0, cancelled, has undone ; right is charge']);
});

it('the workflow-kills check detects missing and unexpected outgoing messages', () => {
  expect(judged(JOURNAL, EFFECTS, {}, [])).toEqual([expect.stringContaining('receipts  came')]);
  expect(judged(JOURNAL, EFFECTS, {}, [`workflow/${KEY}/2@s`, `workflow/${KEY}/2@s`])).toEqual([]);
  expect(judged(JOURNAL, EFFECTS, {}, [`workflow/${KEY}/2@s`, 'other'])).toHaveLength(1);
});
