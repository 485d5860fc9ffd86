// The Dead letters view on real Pulsar.
import { wire } from 'pulsework/wire';
import { expect } from 'vitest';
import { useBrowser } from '../../support/browser.js';
import { DeadLetterWorld } from '../../support/fixtures/dead-letter-world.js';
import { LETTER_DASHBOARD_CASES, findAndRedrive } from '../../support/fixtures/letter-dashboard-cases.js';
import { LetterDashboard, storeLetter } from '../../support/fixtures/letter-dashboard.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';

const browser = useBrowser();

function worldOn(pulsar: SharedPulsar): DeadLetterWorld {
  return new DeadLetterWorld(() => wire({ serviceUrl: pulsar.serviceUrl }), pulsar.newTopic());
}

for (const [title, run] of LETTER_DASHBOARD_CASES) test(title, ({ pulsar }) => run(worldOn(pulsar)));

test('the dashboard shows new dead letters of a partitioned topic after an unload', async ({ pulsar }) => {
  const world = worldOn(pulsar);
  await pulsar.admin.createPartitionedTopic(world.queue, 3);
  await storeLetter(world, 'first', '{}');
  const view = await LetterDashboard.start(world);
  await view.groups(1);
  await pulsar.admin.unload(world.queue);
  await world.store(6);

  for (let n = 0; n < 6; n++) expect((await view.find(`k${n}`)).payload.text).toContain(`"n": ${n}`);
});

test('an operator finds a dead letter, redrives it and sees it succeed', async ({ pulsar, skip, onTestFinished }) => {
  const world = worldOn(pulsar);
  const view = await LetterDashboard.start(world);
  await findAndRedrive(world, view, await browser.open({ skip, onTestFinished }, view.plugin, '/dead-letters'));
});
