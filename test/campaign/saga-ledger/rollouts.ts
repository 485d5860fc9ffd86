// The orders in which workers change their release, and what a story may get wrong in each.
import type { WorkflowHistory } from 'pulsework/workflow';
import { COMMIT_BY_VERSION } from '../../compat/stored-data.js';
import { releasedPackage } from '../../support/workflow/released-package.js';
import { current, type Release } from '../../support/workflow/two-releases.js';
import { effectsLeftBy } from './audit.js';
import type { Violation } from './ledger.js';
import { play, type Outcome, type Rollout } from './play.js';
import type { Story } from './story.js';

/** The last release in which a saga needed options to be safe. */
export const LEAKING_RELEASE = COMMIT_BY_VERSION['1.9.0'];

/** `old` runs only release 1.9.0, and must fail. */
export const ROLLOUT_NAMES = ['current', 'upgrade', 'mixed', 'rollback', 'old'] as const;
export type RolloutName = (typeof ROLLOUT_NAMES)[number];

async function rolloutOf(name: RolloutName): Promise<Rollout> {
  const allCurrent = [current, current];
  if (name === 'current') return [allCurrent];
  const old: Release = await releasedPackage(LEAKING_RELEASE);
  const allOld = [old, old];
  const both = [current, old];
  switch (name) {
    case 'upgrade':
      return [allOld, both, allCurrent];
    case 'mixed':
      return [both];
    case 'rollback':
      return [allCurrent, both, allOld];
    case 'old':
      return [allOld];
  }
}

export interface JudgedOutcome extends Outcome {
  /** The leaks that the older workers are to blame for. They are not among the violations. */
  readonly excusedLeaks: readonly Violation[];
}

/**
 * Beside release 1.9.0, an order may leak only if it also leaks when that release plays the story alone. An order that
 * gets further than it would alone may also leak the payments of a child that a worker of 1.9.0 has completed.
 */
export async function playThrough(story: Story, name: RolloutName): Promise<JudgedOutcome> {
  const outcome = await play(story, await rolloutOf(name));
  const leaks = outcome.violations.filter(({ kind }) => kind === 'leak');
  if (name === 'current' || name === 'old' || leaks.length === 0) return { ...outcome, excusedLeaks: [] };

  const alone = await play(story, await rolloutOf('old'));
  const leakingOrders = new Set(alone.violations.filter(({ kind }) => kind === 'leak').map(({ orderId }) => orderId));
  const unreported = new Set(
    outcome.histories.filter(isChildOfOldWorker).flatMap(({ record }) => effectsLeftBy(record)),
  );
  const excusedLeaks = leaks.filter(
    ({ orderId, paymentKey = '' }) => leakingOrders.has(orderId) || unreported.has(paymentKey),
  );
  return { ...outcome, violations: outcome.violations.filter((each) => !excusedLeaks.includes(each)), excusedLeaks };
}

/** Release 1.9.0 does not record that a completed child has compensations. The `current` rollout checks that this one does. */
function isChildOfOldWorker({ record, journal }: WorkflowHistory): boolean {
  const end = journal.findLast((entry) => entry.kind === 'ended');
  return record.parent !== undefined && end?.status === 'completed' && end.leftWork === undefined;
}
