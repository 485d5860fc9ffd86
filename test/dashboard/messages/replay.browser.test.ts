// The Replay dialog, for a handler that feeds a trigger.
import { consoleLogger, memoryIdempotencyStore } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import {
  RELEASED_AND_SETTLED,
  SETTLED,
  SETTLED_AGAIN,
  chargingService,
  sessions,
  unplugs,
} from '../../stories/support/charging.js';
import { screenshots, useBrowser } from '../../support/browser.js';

const browser = useBrowser();
const WAIT = { timeout: 30_000 };

it('an operator sees whose code a replay runs, and corrects the workflows behind a trigger', async (context) => {
  const plugin = dashboard({ port: 0 });
  const { bugs, bank, pricing, settle } = chargingService(memoryIdempotencyStore());
  const workflows = { store: memoryWorkflowStore(), definitions: [settle] };
  const { runtime } = await startApplication(
    { handlers: [pricing], plugins: [plugin], workflows, logger: consoleLogger({ level: 'silent' }) },
    embedded(),
  );
  context.onTestFinished(async () => {
    await runtime.close();
  });
  bugs.mispricedIds = new Set(['wrong', 'open']);
  for (const id of ['wrong', 'open', 'right']) {
    await runtime.publisher(sessions).publish({ id, customer: '1', cents: 100 });
  }
  for (const id of ['wrong', 'right']) await runtime.publisher(unplugs).publish(id);
  await expect.poll(() => Object.values(bank).flat(), WAIT).toHaveLength(5);
  bugs.mispricedIds.clear();
  const page = await browser.open(context, plugin, '/messages');
  const dialog = page.getByRole('dialog');
  const fillIn = async (label: string, ...switches: string[]) => {
    await page.getByRole('button', { name: 'Replay', exact: true }).click();
    await dialog.getByLabel('Handler').selectOption({ label });
    await dialog.getByLabel('Since').fill('2020-01-01T00:00');
    await dialog.getByLabel('Replay id').fill('fix');
    await dialog.getByLabel('Only count').uncheck();
    for (const name of ['Repeat work', ...switches]) await dialog.getByLabel(name).check();
  };
  const startAndExpect = async (text: RegExp) => {
    await dialog.getByRole('button', { name: 'Start', exact: true }).click();
    await expect.poll(() => page.getByRole('main').innerText(), WAIT).toMatch(text);
  };

  await fillIn('pricing');
  await dialog.getByText('Finished work runs again').waitFor();
  expect(await dialog.innerText()).toMatch(
    new RegExp(`The code of this worker will run.*process ${process.pid} `, 's'),
  );
  await screenshots(page, 'replay-dialog');
  await startAndExpect(/Starts ignored\s+3.*not corrected yet.*repeats those payments.*Next: .*--newest --replace/s);
  await screenshots(page, 'replay-warning');
  await fillIn('settle, from priced', 'newest start', 'cancel and replace');
  await startAndExpect(
    /Runs replaced\s+2\s+Starts ignored\s+4\s+Signals needed\s+1.*Deleted histories: .*settle\/wrong.*Next: .*settle:unplugs/s,
  );
  // The next command only sends signals.
  expect(await page.getByRole('main').innerText()).not.toContain('repeats those payments');
  await screenshots(page, 'replay-result');
  await fillIn('settle, from unplugs', 'newest start');
  await startAndExpect(/Replayed 1 of 1/);
  await runtime.publisher(unplugs).publish('open');

  await expect.poll(() => bank, WAIT).toEqual({ wrong: SETTLED_AGAIN, open: RELEASED_AND_SETTLED, right: SETTLED });
});
