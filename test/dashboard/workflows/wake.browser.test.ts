// The dialog that ends or moves a sleep.
import { consoleLogger, days } from 'pulsework';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { expectAccessible, useBrowser } from '../../support/browser.js';
import { showsStatus } from '../../support/workflow/dashboard-shop.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { WAIT, startWithDashboard } from '../charging-service.js';

const browser = useBrowser();

it('an operator moves a sleep, and then ends it', async (context) => {
  const trial = define('trial', (flow) => flow.sleep('trial-period', days(14)));
  const { board, workflows } = await startWithDashboard({
    workflows: { store: memoryWorkflowStore(), definitions: [trial] },
    logger: consoleLogger({ level: 'silent' }),
  });
  const handle = await workflows.start(trial, { id: 'ann', input: null });
  const page = await browser.open(context, board, '/workflows/trial/ann');
  const dialog = page.getByRole('dialog');
  const dueYear = async () => new Date((await handle.describe())?.waits[0]?.untilMs ?? 0).getUTCFullYear();

  await page.getByRole('button', { name: 'Wake', exact: true }).click();
  await dialog.getByLabel('New time').fill('2099-06-01T12:00');
  await expectAccessible(page);
  await dialog.getByRole('button', { name: 'Wake workflow' }).click();
  await expect.poll(dueYear, WAIT).toBe(2099);
  await page.getByRole('button', { name: 'Wake', exact: true }).click();
  await expect.poll(() => dialog.getByRole('option').textContent(), WAIT).toContain('trial-period, until 2099-06-01');
  await dialog.getByRole('button', { name: 'Wake workflow' }).click();

  await showsStatus(page, 'completed');
});
