// The workflow views of a worker on a real broker.
import { randomUUID } from 'node:crypto';
import { wire } from 'pulsework/wire';
import { expect } from 'vitest';
import { useBrowser } from '../../support/browser.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';
import { openShop, retryFailedOrder } from '../../support/workflow/dashboard-shop.js';

const browser = useBrowser();

test('an operator finds a failed workflow, retries it and sees it complete', async ({
  pulsar,
  skip,
  onTestFinished,
}) => {
  const namespace = `public/dashboard-workflows-${randomUUID()}`;
  await pulsar.admin.createNamespace(namespace);
  onTestFinished(() => pulsar.admin.deleteNamespace(namespace));
  const shop = await openShop({ onTestFinished }, { transport: wire({ serviceUrl: pulsar.serviceUrl }), namespace });
  const page = await browser.open({ skip, onTestFinished }, shop.board, '/workflows');
  expect(await retryFailedOrder(shop, page)).toBe('shipped tea');
});
