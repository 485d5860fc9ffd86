// The rules for the end of a run, checked against the ledger and the callers' answers. They use no model of the engine.
import { hasStatement } from './saga.js';
import type { Call, SagaReport } from './saga-run.js';

/** Returns the evidence of a violation, or nothing. */
type Invariant = (report: SagaReport) => readonly unknown[];

function confirmed({ calls }: SagaReport, kind: Call['call']): readonly Call[] {
  return calls.filter(({ call, answer }) => call === kind && answer === 'confirmed');
}

function cancelledMs(report: SagaReport): number {
  return confirmed(report, 'cancel')[0]?.atMs ?? Infinity;
}

function unreadSignals(report: SagaReport): readonly Call[] {
  const { state, status } = report.first;
  return status === 'running'
    ? []
    : confirmed(report, 'signal').filter(({ id }) => state?.items.includes(id) === false);
}

const when = (isViolated: boolean, evidence: unknown): readonly unknown[] => (isViolated ? [evidence] : []);

const INVARIANTS: Readonly<Record<string, Invariant>> = {
  'no attempt starts after the function has thrown': ({ first }) =>
    first.ledger.attempts.filter(({ hasThrown }) => hasThrown),

  'every workflow ends, unless it has a bug': ({ first: { status, ledger } }) =>
    when(status === 'running' || (status === 'blocked' && !ledger.hasBug), status),

  'a failed or cancelled run undoes each successful step once, and no other run undoes any': ({ first }) => {
    const { status, ledger, state } = first;
    if (status === 'running' || status === 'blocked') return [];
    const done = ledger.attempts.filter(({ end, round }) => end?.succeeded === true && round === state?.round);
    const expected = status === 'completed' ? [] : done.map(({ key }) => key);
    return when(expected.toSorted().join() !== ledger.undone.toSorted().join(), { expected, undone: ledger.undone });
  },

  'a cancellation reaches the main line': (report) => {
    const { status, ledger } = report.first;
    return [
      ...ledger.attempts.filter(({ isMainLine, wasCancelled }) => isMainLine && wasCancelled),
      ...when(status === 'completed' && (ledger.returnedMs ?? 0) > cancelledMs(report), status),
    ];
  },

  'a cancellation aborts the running attempts in every state': (report) =>
    report.first.ledger.attempts.filter(
      ({ startedMs, end }) =>
        !report.first.ledger.hasBug &&
        startedMs < cancelledMs(report) &&
        end?.wasAborted === false &&
        end.atMs > cancelledMs(report),
    ),

  'a confirmed update has taken effect, once': (report) => {
    const { state, status } = report.retried ?? report.first;
    if (status !== 'completed') return [];
    return confirmed(report, 'update').filter(({ id }) => state?.deposits.filter((each) => each === id).length !== 1);
  },

  'an accepted signal is read or logged': (report) =>
    unreadSignals(report).filter(({ id }) => !report.warnings.includes(id)),

  'a draining workflow reads a signal that is accepted before its timeout is stored': (report) =>
    report.saga.drains && report.first.status === 'completed' && cancelledMs(report) === Infinity
      ? unreadSignals(report).filter(({ racedTimeout }) => racedTimeout)
      : [],

  'a retry receives the unread signals': (report) => {
    const { retried, saga } = report;
    if (retried?.status !== 'completed' || !saga.drains) return [];
    return unreadSignals(report).filter(({ id }) => retried.state?.items.includes(id) === false);
  },

  'a bug in any branch blocks the workflow at once': ({ first: { status, ledger } }) => [
    ...when(ledger.hasBug && status !== 'blocked', status),
    ...ledger.attempts.filter(({ hasBug }) => hasBug),
  ],

  'a fork does not undo the steps of its completed original': ({ first, forked }) =>
    first.ledger.attempts.filter(({ key }) => forked?.ledger.undone.includes(key)),

  'a retry runs the step whose error was thrown': ({ first, retried }) => {
    const { failedStep, attempts } = first.ledger;
    const isRepeated = retried?.ledger.attempts.slice(attempts.length).some(({ name }) => name === failedStep);
    return when(
      failedStep !== undefined &&
        isRepeated === false &&
        retried?.ledger.failedStep === failedStep &&
        retried.status === 'failed',
      failedStep,
    );
  },

  'a retry completes once the outage is over': ({ saga, retried }) => {
    // A retry reuses a failure that a parallel branch was still handling, and that branch then throws it.
    const reusesFailure = saga.body.some((each) => each.kind === 'all' && hasStatement([each], ['rethrow']));
    const mayFail = reusesFailure || hasStatement(saga.body, ['throw', 'deadline', 'bug', 'bug in loser']);
    return when(retried !== undefined && retried.status !== 'completed' && !mayFail, retried?.status);
  },
};

export function violations(report: SagaReport): readonly string[] {
  return Object.entries(INVARIANTS).flatMap(([rule, check]) => {
    const [evidence] = check(report);
    return evidence === undefined ? [] : `violated "${rule}": ${JSON.stringify(evidence)}`;
  });
}
