// The page of one group of dead letters.
import { embedded } from 'pulsework/embedded';
import { expect, it } from 'vitest';
import type { LettersResponse } from '../../../src/tools/dashboard/routes/dead-letters.js';
import { DeadLetterWorld } from '../../support/fixtures/dead-letter-world.js';
import { LetterDashboard, storeLetter } from '../../support/fixtures/letter-dashboard.js';

it('the response with the letters of a group describes that group, unless the group is unknown', async () => {
  const { broker } = embedded();
  const world = new DeadLetterWorld(() => embedded({ broker }));
  for (const [index, reason] of ['declined', 'expired', 'expired'].entries()) {
    await storeLetter(world, String(index), '{}', { 'pulsework-reason': reason });
  }
  const board = await LetterDashboard.start(world);
  const lettersOf = (group: string) => board.call<LettersResponse>(`letters?group=${group}`);

  const { items } = await board.groups(3);

  expect(await Promise.all(items.map(({ id }) => lettersOf(id)))).toMatchObject([
    { total: 2, group: { reason: 'expired', count: 2 } },
    { total: 1, group: { reason: 'declined', count: 1 } },
  ]);
  expect(await lettersOf('unknown')).not.toHaveProperty('group');
});
