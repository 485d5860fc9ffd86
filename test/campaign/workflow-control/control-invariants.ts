// The rules for scopes, children, timeouts, signal handlers and id reuse, checked against the ledger and the calls.
import { isDeepStrictEqual } from 'node:util';
import type { ControlCall } from './control-program.js';
import type { ControlOutcome, ControlReport } from './control-run.js';
import { ChildInput, type Work } from './control-workflows.js';

/** Returns the evidence of a violation, or nothing. */
type Invariant = (report: ControlReport) => readonly unknown[];

const when = (isViolated: boolean, evidence: unknown): readonly unknown[] => (isViolated ? [evidence] : []);

function inEachRun(check: (outcome: ControlOutcome) => readonly unknown[]): Invariant {
  return ({ first, retried }) => [
    ...check(first),
    ...(retried ? check(retried).map((each) => ({ retried: each })) : []),
  ];
}

/** A fault delays a timer and repeats an attempt. */
function withoutFaults(check: Invariant): Invariant {
  return (report) => (report.hasFaults ? [] : check(report));
}

function callIds({ program }: ControlReport, kind: ControlCall['call']): readonly string[] {
  return [...new Set(program.calls.filter(({ call }) => call === kind).map(({ id }) => id))];
}

function childrenOf({ children }: ControlOutcome) {
  return children.map(({ input, status, result }) => {
    const work = ChildInput.parse(input);
    return { ...work, status, key: String(result), isDetached: work.kind === 'detached' || work.kind === 'watched' };
  });
}

/** The steps and awaited children that have succeeded, by their keys. */
function effectsOf(outcome: ControlOutcome): readonly (readonly [string, Work])[] {
  const children = childrenOf(outcome).filter(({ isDetached, status }) => !isDetached && status === 'completed');
  return [...outcome.ledger.effects, ...children.map((child) => [child.key, child] as const)];
}

function mustBeUndone({ round, scopes }: Work, { record, state }: ControlOutcome): boolean {
  return (
    (round === state?.round && record?.status !== 'completed') || scopes.some((name) => !state?.done.includes(name))
  );
}

const INVARIANTS: Readonly<Record<string, Invariant>> = {
  'every workflow ends, and its history replays': (report) =>
    [report.first, report.retried ?? [], report.forked ?? []]
      .flat()
      .flatMap(({ record, state, children }) => [
        ...when(record?.endedMs === undefined || state === undefined, record),
        ...children.filter(({ endedMs }) => endedMs === undefined),
      ]),

  'work is undone if its scope or its run did not complete': inEachRun((outcome) =>
    effectsOf(outcome).filter(([key, work]) => mustBeUndone(work, outcome) && !outcome.ledger.undone.has(key)),
  ),

  'work that the code relies on has taken effect once': inEachRun((outcome) => {
    const effects = effectsOf(outcome);
    const remaining = effects.filter(([key]) => !outcome.ledger.undone.has(key));
    return effects.filter(
      ([, work]) =>
        !mustBeUndone(work, outcome) &&
        outcome.state?.done.includes(work.name) === true &&
        remaining.filter(([, { name }]) => name === work.name).length !== 1,
    );
  }),

  'a scope never times out early, and rejects only after its compensations': ({ first }) => first.state?.problems ?? [],

  'no step starts after the deadline of its scope': withoutFaults(({ first }) =>
    first.ledger.attempts.filter(({ startedMs, deadlineMs, outlivesStop }) => !outlivesStop && startedMs > deadlineMs),
  ),

  'a cancellation reaches the code in and after a scope': withoutFaults(({ first }) =>
    first.ledger.attempts.filter(({ wasCancelled, outlivesStop }) => wasCancelled && !outlivesStop),
  ),

  'no step starts after the timeout of the workflow': withoutFaults(({ first: { ledger, record }, program }) => {
    const deadlineMs = (record?.createdMs ?? 0) + (program.timeoutMs ?? Infinity);
    return ledger.attempts.filter(({ startedMs, outlivesStop }) => !outlivesStop && startedMs > deadlineMs);
  }),

  'a workflow is cancelled only by a call or after its timeout': (report) => {
    const { status, createdMs = 0, endedMs = 0 } = report.first.record ?? {};
    const isDue = endedMs >= createdMs + (report.program.timeoutMs ?? Infinity);
    return when(status === 'cancelled' && !isDue && callIds(report, 'cancel').length === 0, report.first.record);
  },

  'a detached child completes once, however its parent ends': inEachRun((outcome) => {
    const started = childrenOf(outcome).filter(
      ({ isDetached, name }) => isDetached && outcome.state?.done.includes(name),
    );
    return started.filter(({ name }) => !started.some((each) => each.name === name && each.status === 'completed'));
  }),

  'a signal is handled once before the workflow completes, or is logged': (report) => {
    const { state, record } = report.first;
    return callIds(report, 'item').filter((id) => {
      const count = state?.items.filter((item) => item === id).length ?? 0;
      // A crash can lose a log line.
      const isLost =
        count === 0 && record?.status === 'completed' && !report.hasFaults && !report.warnings.includes(id);
      return count > 1 || isLost;
    });
  },

  'each signalWithStart is in exactly one digest': (report) => {
    const sent = [...report.first.ledger.digests.values()].flat().map(String);
    return when(!isDeepStrictEqual(sent.toSorted(), callIds(report, 'digest').toSorted()), sent);
  },

  'a repeated start begins no second run': (report) => {
    const runs = [...report.first.ledger.jobs.values()];
    return when(new Set(runs).size < runs.length || (runs.length === 0 && callIds(report, 'job').length > 0), runs);
  },

  'a fork completes, and neither repeats nor undoes the work that its original relies on': ({ first, forked }) => {
    if (forked === undefined) return [];
    const isKept = (work: Work): boolean => !mustBeUndone(work, first) && !/final|handle/.test(work.name);
    return [
      ...when(
        forked.record?.status !== 'completed' && !forked.record?.error?.message.includes('the workflow timed out'),
        forked.timeline,
      ),
      ...forked.ledger.attempts.filter((attempt) => attempt.workflowId === 'B' && isKept(attempt)),
      ...effectsOf(first).filter(([key]) => forked.ledger.undone.has(key) && !first.ledger.undone.has(key)),
    ];
  },
};

export function controlViolations(report: ControlReport): readonly string[] {
  return Object.entries(INVARIANTS).flatMap(([rule, check]) => {
    const [evidence] = check(report);
    return evidence === undefined ? [] : `violated "${rule}": ${JSON.stringify(evidence)}`;
  });
}
