// Picks the most common reason from the failures that the workers of a handler report.
import { mostCommonReason, type CountedReason } from '../../../handlers/status/frequent-reasons.js';
import type { HandlerReport } from '../../../handlers/status/report-types.js';

export function mainFailureOf(reports: readonly HandlerReport[]): string | undefined {
  return mostCommonReason(reports.flatMap(countFailures))?.reason;
}

export function mainPermanentFailureOf(reports: readonly HandlerReport[]): string | undefined {
  return mostCommonReason(reports.flatMap(countPermanentFailures))?.reason;
}

/** A worker of 2.0.0 reports only its latest failures, and so does one without a failure in the last minute. */
function countFailures({ commonFailure, recentFailures }: HandlerReport): readonly CountedReason[] {
  return commonFailure === undefined ? recentFailures.map(({ reason }) => ({ reason, count: 1 })) : [commonFailure];
}

function countPermanentFailures({ commonFinalFailure, finalFailure = '' }: HandlerReport): CountedReason {
  return commonFinalFailure ?? { reason: finalFailure, count: 1 };
}
