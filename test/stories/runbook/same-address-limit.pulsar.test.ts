// `retries run` on a broker that limits the consumers from one host. No namespace policy sets that limit.
import { wire } from 'pulsework/wire';
import { expect } from 'vitest';
import { testWithBroker } from '../../support/servers/real-pulsar/integration-test.js';
import { MailService, mails } from '../support/mail-service.js';
import { ids } from '../support/story.js';

const test = testWithBroker({ proxies: 0, settings: { maxSameAddressConsumersPerTopic: 2 } });
const MAILS = ids('mail', 6);

test('`retries run` copies nothing if its host has no room for the lock', { timeout: 400_000 }, async ({ broker }) => {
  const { serviceUrl, adminUrl, admin } = broker;
  await admin.createNamespace('public/one-host');
  const service = new MailService(admin, 'public/one-host', { PULSAR_URL: serviceUrl, PULSAR_ADMIN_URL: adminUrl });
  const worker = await service.startWorker(wire({ serviceUrl, adminUrl }));
  service.outcome = 'retry';
  await Promise.all(MAILS.map((id) => worker.publisher(mails).publish(id, { key: id })));
  await expect.poll(() => service.backlog('mails-mailer-RETRY')).toBe(MAILS.length);
  await expect.poll(() => service.backlog('mails')).toBe(0);
  service.outcome = 'send';

  const result = await service.run('retries run mail --yes', { code: 1 });

  expect(result.stderr).toMatch(/leaves no room for the lock.*raise maxSameAddressConsumersPerTopic/);
  expect(await service.backlog('mails-mailer-RETRY')).toBe(MAILS.length);
  expect(service.sent).toEqual([]);
});
