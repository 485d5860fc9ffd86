// A broker that has reached `brokerMaxConnections`. No other test may use it, because a client that closes frees a slot.
import type { Finding } from 'pulsework/operations';
import { afterAll, expect } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { BrokerSecurity } from '../../support/servers/real-pulsar/broker-security.js';
import { testWithBroker } from '../../support/servers/real-pulsar/integration-test.js';
import { RawConnection } from '../../support/servers/real-pulsar/raw-connection.js';
import { MailService } from '../support/mail-service.js';

const MAX_CONNECTIONS = 100;
const LIMIT = { timeout: 400_000 };
const security = await BrokerSecurity.create();
afterAll(() => security.remove());
const test = testWithBroker({ proxies: 0, settings: { ...security.settings, brokerMaxConnections: MAX_CONNECTIONS } });

/** The kernel accepts a socket before the broker counts it, so each connection waits for the broker's answer. */
async function takeEveryConnection(serviceUrl: string): Promise<void> {
  for (let count = 0; count <= MAX_CONNECTIONS; count++) {
    const connection = closedAfterTest(await RawConnection.open(serviceUrl, false));
    connection.send('CONNECT', { clientVersion: 'raw', protocolVersion: 20 });
    const isAccepted = await Promise.race([
      connection.next('CONNECTED').then(() => true),
      connection.closed.then(() => false),
    ]);
    if (!isAccepted) return;
  }
  expect.unreachable('the broker has accepted more connections than its limit');
}

test("doctor names the broker's full connection limit, and a repair asks for no grant", LIMIT, async ({ broker }) => {
  const namespace = 'public/connections';
  await broker.admin.createNamespace(namespace);
  const env = {
    PULSAR_URL: broker.serviceUrl,
    PULSAR_ADMIN_URL: broker.adminUrl,
    PULSAR_TOKEN: security.token('mailer'),
  };
  const service = new MailService(broker.admin, namespace, env);
  await takeEveryConnection(broker.serviceUrl);

  const [{ findings }] = (await service.run('doctor --json', { code: 3 })).json() as [{ findings: Finding[] }];

  expect(findings.filter(({ status }) => status === 'error' || status === 'warning')).toMatchObject([
    {
      check: 'connection',
      message: expect.stringContaining("the broker's connection limit is full") as string,
      fix: expect.stringContaining('brokerMaxConnections') as string,
    },
  ]);
  expect((await service.run('dead-letters list', { code: 3 })).stderr).not.toContain('grant');
});
