// The commands that read retries, with a role that has a grant on the whole namespace of a handler's source.
import { defineHandler, success } from 'pulsework';
import { afterAll, expect } from 'vitest';
import { ADMIN, BrokerSecurity } from '../../support/servers/real-pulsar/broker-security.js';
import { testWithBroker } from '../../support/servers/real-pulsar/integration-test.js';
import { MailService } from '../support/mail-service.js';

const security = await BrokerSecurity.create();
afterAll(() => security.remove());
const test = testWithBroker({ proxies: 0, settings: { ...security.settings, authenticationRefreshCheckSeconds: 60 } });

const LIMIT = { timeout: 400_000 };
const ROLE = 'mailer';
const AS_ADMIN = { env: { PULSAR_TOKEN: security.token(ADMIN) } };
const SOURCE = 'persistent://public/shop/mails';
const READERS = ['find A-1 --json', 'retries list --json'];

test("a result is incomplete if the role may list only the source's namespace", LIMIT, async ({ broker }) => {
  await broker.admin.createNamespace('public/shop');
  await broker.admin.createNamespace('public/mailing');
  const grant = (namespace: string) =>
    broker.admin.call('POST', `/namespaces/${namespace}/permissions/${ROLE}`, ['produce', 'consume']);
  const env = { PULSAR_URL: broker.serviceUrl, PULSAR_ADMIN_URL: broker.adminUrl, PULSAR_TOKEN: security.token(ROLE) };
  const service = new MailService(broker.admin, 'public/mailing', env);
  const mail = defineHandler({ name: 'mail', source: SOURCE, subscription: 'mailer', handle: () => success() });
  service.config = { ...service.config, status: false, handlers: [mail] };
  await service.run(`provision --role ${ROLE}`, AS_ADMIN);
  await service.run(`publish ${SOURCE} --data 1 --key A-1`, AS_ADMIN);
  for (const line of READERS) expect((await service.run(line)).json()).toMatchObject([{ isComplete: true }]);

  await grant('public/shop');

  const reason = 'Could not find the earlier retry topics of mail: GET_TOPICS_OF_NAMESPACE of public/mailing';
  const notes = [expect.stringContaining(reason) as string, expect.stringContaining('"status" is off') as string];
  for (const line of READERS) {
    expect((await service.run(line, { code: 1 })).json()).toMatchObject([{ notes, isComplete: false }]);
  }

  await grant('public/mailing');

  for (const line of READERS) expect((await service.run(line)).json()).toMatchObject([{ isComplete: true }]);
});
