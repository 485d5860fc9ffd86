// A bulk retry or fork leaves out a run in which it would repeat work that nobody has asked for. Only a filter with the
// run's id asks for it.
import type { RerunWarning } from './rerun-warnings.js';

export type UnaskedWork = 'fork' | 'stopped-child' | 'step-in-doubt';

/** Each completes "because". */
export const CAUSE_BY_UNASKED_WORK: Readonly<Record<UnaskedWork, string>> = {
  fork: 'a fork may have done its work',
  'stopped-child': 'a child that somebody has stopped would run again',
  'step-in-doubt': 'a step that may have had its effect would run again with a new idempotency key',
};

/** @param stoppedChildren the result of `describeCancelledChildren` */
export function findUnaskedWork(
  warning: RerunWarning | undefined,
  stoppedChildren: string | undefined,
): UnaskedWork | undefined {
  if (warning?.repeatsFork === true) return 'fork';
  if (stoppedChildren !== undefined) return 'stopped-child';
  return warning?.newKeys === undefined ? undefined : 'step-in-doubt';
}
