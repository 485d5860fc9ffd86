// The retry and fork dialogs in a browser.
import { expect, test } from 'vitest';
import { expectAccessible, screenshots, useBrowser } from '../support/browser.js';
import { openShop, showsStatus } from '../support/workflow/dashboard-shop.js';
import { createRepairShop } from '../support/workflow/repair-shop.js';

const browser = useBrowser();

test('the retry dialog shows a skipped cleanup, and offers the step that avoids it', async (context) => {
  const { world, definitions } = createRepairShop();
  const { board, workflows, reaches } = await openShop(context, { definitions });
  await workflows.start('video', { id: 'V-1', input: 'announce' });
  await reaches('video', 'V-1', 'failed');
  world.isFixed = true;
  const page = await browser.open(context, board, '/workflows/video/V-1');
  const dialog = page.locator('dialog');

  await page.getByRole('button', { name: 'Retry', exact: true }).click();
  await dialog.getByText('skips the cleanup that followed it: step "delete server"').waitFor();
  await dialog.getByRole('button', { name: 'Retry anyway' }).waitFor();
  await expectAccessible(page);
  await screenshots(page, 'workflows-retry-dialog');
  await dialog.getByLabel('Retry from').selectOption({ label: 'step "create server"' });
  await dialog.getByText('may run again (2): step "render", step "delete server"').waitFor();
  await dialog.getByRole('button', { name: 'Retry', exact: true }).click();

  await showsStatus(page, 'completed');
  expect([world.created, world.servers.size]).toEqual([2, 0]);
});

test('the fork dialog names the signals that the fork would wait for, and can deliver them', async (context) => {
  const { world, definitions } = createRepairShop();
  const { board, workflows, reaches } = await openShop(context, { definitions });
  await (await workflows.start('settle', { id: 'a', input: 1 })).signal('unplugged', 7);
  await reaches('settle', 'a', 'completed');
  world.isFixed = true;
  const page = await browser.open(context, board, '/workflows/settle/a');
  const warning = page.getByText('The fork would wait again for signal "unplugged".');

  await page.getByRole('button', { name: 'Fork', exact: true }).click();
  await page.getByLabel('New id').fill('b');
  await page.getByLabel('First step to run again').fill('fee');
  await warning.waitFor();
  await screenshots(page, 'workflows-fork-dialog');
  await page.getByLabel('Deliver the signals').check();
  await warning.waitFor({ state: 'detached' });
  await page.locator('dialog [type=submit]').click();

  await reaches('settle', 'b', 'completed');
  expect(world.captures).toEqual(['a 3007', 'b 37']);
});
