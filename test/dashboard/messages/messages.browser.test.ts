// The Messages view, and the pause of a workflow type.
import { consoleLogger, defineHandler, hours, retryAfter, success } from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { MARKUP, screenshots, useBrowser } from '../../support/browser.js';

const browser = useBrowser();

it('an operator publishes, opens, retries and replays a message, and pauses workflows', async (context) => {
  let runs = 0;
  const plugin = dashboard({ port: 0 });
  const index = defineHandler({
    name: 'index',
    source: 'documents',
    subscription: 'index',
    retryTopic: true,
    redact: [/hunter2/],
    handle: () => (++runs === 1 ? retryAfter(hours(1)) : success()),
  });
  const definitions = [defineWorkflow({ name: 'job', version: 1, input: z.any(), run: (flow) => flow.signal('go') })];
  const { runtime, workflows } = await startApplication(
    {
      handlers: [index],
      plugins: [plugin],
      status: true,
      workflows: { store: memoryWorkflowStore(), definitions },
      logger: consoleLogger({ level: 'silent' }),
    },
    embedded(),
  );
  context.onTestFinished(async () => {
    await runtime.close();
  });
  const page = await browser.open(context, plugin, '/messages');
  const dialog = page.getByRole('dialog');
  const click = (name: string) => page.getByRole('button', { name, exact: true }).last().click();

  await page.getByRole('link', { name: 'index' }).waitFor();
  await click('Publish a message');
  await dialog.getByLabel('Key').fill(MARKUP);
  await dialog.getByLabel('Payload').fill('{"password":"hunter2"}');
  await click('Publish');
  await page.getByRole('table', { name: 'Messages' }).getByRole('link').click();
  await page.getByRole('table', { name: 'Handlers' }).getByText('retrying').waitFor();
  expect(await page.getByRole('group', { name: 'Payload' }).innerText()).toContain('[redacted]');

  await page.evaluate(`location.hash = '/messages/retries/index'`);
  await click('Run now');
  await dialog.getByRole('button', { name: 'Run now' }).click();
  await page.getByText('1 retry is due now.').waitFor();
  await page.evaluate(`location.hash = '/messages'`);
  await page.getByText('index: acknowledged').waitFor();
  await click('Replay');
  await dialog.getByLabel('Handler').selectOption('index');
  await dialog.getByLabel('Since').fill('2020-01-01T00:00');
  await dialog.getByLabel('Only count').uncheck();
  await click('Start');
  await page.getByText('Replayed 1 of 1').waitFor();
  expect(runs).toBe(3);
  await screenshots(page, 'messages');

  await workflows!.start('job', { id: 'a', input: null });
  await page.evaluate(`location.hash = '/workflows/job/a'`);
  await click('Pause');
  await page.getByText('paused until the workflow is unpaused').first().waitFor();
  await page.evaluate(`location.hash = '/workflows?name=job'`);
  await click('Pause this type');
  await click('Pause this type');
  await page.getByRole('button', { name: 'Unpause this type' }).waitFor();
});
