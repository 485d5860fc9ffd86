// The orders in which workers change between the last release and this one.
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { releasedPackage } from '../../support/workflow/released-package.js';
import { current, type Release } from '../../support/workflow/two-releases.js';
import { play, type Outcome, type Rollout } from './play.js';
import type { Story } from './story.js';

export const ROLLOUT_NAMES = ['current', 'upgrade', 'mixed', 'rollback'] as const;
export type RolloutName = (typeof ROLLOUT_NAMES)[number];

async function rolloutOf(name: RolloutName): Promise<Rollout> {
  const allCurrent = [current, current];
  if (name === 'current') return [allCurrent];
  const old: Release = await releasedPackage(LAST_RELEASE);
  const allOld = [old, old];
  const both = [current, old];
  switch (name) {
    case 'upgrade':
      return [allOld, both, allCurrent];
    case 'mixed':
      return [both];
    case 'rollback':
      return [allCurrent, both, allOld];
  }
}

export async function playThrough(story: Story, name: RolloutName): Promise<Outcome> {
  return play(story, await rolloutOf(name));
}
