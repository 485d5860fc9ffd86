// A seeded sample of the campaign `publishes`, with the wire client on the development broker.
import { expect, it } from 'vitest';
import { newWireClient } from '../../campaign/publishes/publishes-clients.js';
import { developmentPlace } from '../../campaign/publishes/publishes-places.js';
import { runPublishes } from '../../campaign/publishes/publishes-run.js';
import { closedAfterTest } from '../../support/closed-after-test.js';

it('every confirmed publish is stored once and in order, despite timeouts, cuts and closes', async () => {
  const runs = [1, 2, 4, 5, 7, 10].map(async (seed) => {
    const violations = await runPublishes(seed, closedAfterTest(await developmentPlace()), newWireClient);
    return violations.map((text) => `seed ${seed}: ${text}`);
  });

  expect((await Promise.all(runs)).flat()).toEqual([]);
});
