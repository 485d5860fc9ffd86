// The schedule of the campaigns.
import { expect, it } from 'vitest';
import { CAMPAIGNS } from '../../campaign/catalog.js';
import { PLACES, RECOVERY_QUARTERS, argumentsOf } from '../../campaign/schedule.js';

it('every campaign has a place in the schedule', () => {
  const scheduled = PLACES.flatMap((place) => argumentsOf(place, 1)).map(([name]) => name);

  expect(new Set(scheduled)).toEqual(new Set(CAMPAIGNS.keys()));
});

it('the seed selects the quarter of the cells that a release runs', () => {
  const commands = [8, 9, 10, 11].map((seed) => argumentsOf('release', seed).find(([name]) => name === 'recovery'));

  expect(commands).toEqual(
    RECOVERY_QUARTERS.map((filter, index) => ['recovery', '--runs', '1', '--filter', filter, '--seed', `${8 + index}`]),
  );
});
