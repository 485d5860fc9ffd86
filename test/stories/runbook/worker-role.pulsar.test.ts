// The repairs and `doctor` with only the grants of `provision --role`, on a broker that checks roles.
import { defineHandler, success, topic } from 'pulsework';
import { rehearse, type Finding } from 'pulsework/operations';
import { tokenAuthentication, wire } from 'pulsework/wire';
import { defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { afterAll, expect } from 'vitest';
import { z } from 'zod';
import { closedAfterTest } from '../../support/closed-after-test.js';
import type { CliResult } from '../../support/fixtures/run-cli.js';
import { ADMIN, BrokerSecurity } from '../../support/servers/real-pulsar/broker-security.js';
import { testWithBroker } from '../../support/servers/real-pulsar/integration-test.js';
import type { RealPulsar } from '../../support/servers/real-pulsar/real-pulsar.js';
import { MailService, mails } from '../support/mail-service.js';
import { ids } from '../support/story.js';

const security = await BrokerSecurity.create();
afterAll(() => security.remove());
const test = testWithBroker({
  proxies: 0,
  settings: { ...security.settings, authenticationRefreshCheckSeconds: 60 },
});

const LIMIT = { timeout: 400_000 };
const ROLE = 'mailer';
const AS_ADMIN = { env: { PULSAR_TOKEN: security.token(ADMIN) } };
const MAILS = ids('mail', 10);

async function newService(broker: RealPulsar, name: string) {
  const namespace = `public/${name}`;
  await broker.admin.createNamespace(namespace);
  const env = { PULSAR_URL: broker.serviceUrl, PULSAR_ADMIN_URL: broker.adminUrl, PULSAR_TOKEN: security.token(ROLE) };
  return new MailService(broker.admin, namespace, env);
}

function transportOf({ serviceUrl, adminUrl }: RealPulsar, role: string) {
  return wire({ serviceUrl, adminUrl, authentication: tokenAuthentication(security.token(role)) });
}

/** Provisions the service, starts a worker with its role, and lets every mail fail once. */
async function failEachMail(broker: RealPulsar, service: MailService, outcome: MailService['outcome'], topic: string) {
  await service.run(`provision --role ${ROLE} --partitions 2`, AS_ADMIN);
  const worker = await service.startWorker(transportOf(broker, ROLE));
  const producer = await service.startWorker(transportOf(broker, ADMIN));
  service.outcome = outcome;
  await Promise.all(MAILS.map((id) => producer.publisher(mails).publish(id, { key: id })));
  await expect.poll(() => service.backlog(topic)).toBe(MAILS.length);
  await expect.poll(() => service.backlog('mails')).toBe(0);
  await producer.close();
  service.outcome = 'send';
  return worker;
}

/** Follows the `pulsar-admin` command in a message. */
async function grantAsAdvised({ admin }: RealPulsar, message: string): Promise<void> {
  const [, group, name = '', actions = ''] =
    /pulsar-admin (\w+) grant-permission (\S+) --role <role> --actions ([\w,]+)/.exec(message) ?? [];
  expect(group, message).toBeDefined();
  const path = group === 'namespaces' ? `namespaces/${name}` : name.replace('://', '/');
  await admin.call('POST', `/${path}/permissions/${ROLE}`, actions.split(','));
}

function problemsOf(result: CliResult): Finding[] {
  const [{ findings }] = result.json() as [{ findings: Finding[] }];
  return findings.filter(({ status }) => status === 'error' || status === 'warning');
}

test('the role finds, counts, redrives and replays dead-lettered messages', LIMIT, async ({ broker }) => {
  const service = await newService(broker, 'letters');
  // `provision` grants nothing on the dead letter topic of a broadcast.
  const cache = defineHandler({
    name: 'cache',
    source: 'prices',
    subscription: 'cache',
    type: 'broadcast',
    handle: () => success(),
  });
  const digest = defineWorkflow({ name: 'digest', version: 1, input: z.string(), run: async () => undefined });
  const workflows = { definitions: [digest], store: memoryWorkflowStore() };
  service.config = { ...service.config, handlers: [service.handler(), cache], workflows };
  await failEachMail(broker, service, 'dead-letter', 'mails-mailer-DLQ');
  const topicsBefore = await broker.admin.call('GET', '/persistent/public/letters');

  for (const env of [{}, { PULSAR_URL: broker.adminUrl }]) {
    const found = await service.run('find mail-001 --json', { env });
    expect(found.json()).toMatchObject([{ messages: [{ handlers: [{ state: 'dead-lettered' }] }], isComplete: true }]);
    expect((await service.run('dead-letters groups', { env })).stdout).toMatch(/10 +mail +poison/);
    await service.run('retries list', { env });
  }
  expect((await service.run('status')).stdout).toMatch(/10 dead letters/);
  const redrive = () => service.run('dead-letters redrive --handler mail --yes');
  await Promise.all([redrive(), redrive()]);
  await redrive();
  expect(await service.sentInTheEnd()).toEqual(MAILS);
  expect((await service.run('find mail-001')).stdout).toContain('acknowledged');

  await service.run('replay --handler mail --since 1h --key mail-001 --yes');
  expect(await service.sentInTheEnd()).toEqual(['mail-001', ...MAILS]);
  expect(await broker.admin.call('GET', '/persistent/public/letters')).toEqual(topicsBefore);
});

test('the role runs waiting retries, twice at once, on a retry topic that was renamed', LIMIT, async ({ broker }) => {
  const service = await newService(broker, 'retries');
  await broker.admin.createPartitionedTopic(service.fullName('old-retries'), 2);
  service.config = { ...service.config, handlers: [service.handler({ retryTopic: 'old-retries' })] };
  await (await failEachMail(broker, service, 'retry', 'old-retries')).close();
  service.config = { ...service.config, handlers: [service.handler()] };
  await service.run(`provision --role ${ROLE}`, AS_ADMIN);

  const oldGrant = `/persistent/public/retries/old-retries/permissions/${ROLE}`;
  await broker.admin.call('DELETE', oldGrant);
  await expect
    .poll(async () => (await service.run('retries list mail', { code: 1 })).stderr)
    .toContain(`Did not check the earlier retry topic ${service.fullName('old-retries')}`);
  const replay = await service.run('replay --handler mail --since 1h --yes', { code: 3 });
  expect(replay.stderr).toMatch(/no grant on the earlier retry topic .*old-retries.*grant-permission/);
  await broker.admin.call('POST', oldGrant, ['produce', 'consume']);
  await expect.poll(async () => (await service.run('retries list mail')).stdout).toContain('10 retries are waiting');
  await service.startWorker(transportOf(broker, ROLE));
  await Promise.all([service.run('retries run mail --yes'), service.run('retries run mail --yes')]);

  await expect.poll(() => service.backlog('old-retries')).toBe(0);
  expect(await service.sentInTheEnd()).toEqual(MAILS);
});

test('a replay refuses a role that cannot read an old retry topic in another namespace', LIMIT, async ({ broker }) => {
  const service = await newService(broker, 'moved');
  await broker.admin.createNamespace('public/moved-from');
  const retryTopic = 'persistent://public/moved-from/old-retries';
  service.config = { ...service.config, handlers: [service.handler({ retryTopic })] };
  const worker = await service.startWorker(transportOf(broker, ADMIN));
  service.outcome = 'retry';
  await worker.publisher(mails).publish('mail-001');
  await expect.poll(async () => (await service.run('retries list mail', AS_ADMIN)).stdout).toContain('1 retry is');
  await worker.close();
  service.outcome = 'send';
  service.config = { ...service.config, handlers: [service.handler()] };
  await broker.admin.call('POST', `/namespaces/public/moved/permissions/${ROLE}`, ['produce', 'consume']);

  const refused = await service.run('replay --handler mail --since 1h --yes', { code: 3 });

  expect(refused.stderr).toContain(`no grant on the earlier retry topic ${retryTopic}`);
  await grantAsAdvised(broker, refused.stderr);
  expect((await service.run('retries list mail')).stdout).toContain('1 retry is');
});

test('a command that needs another grant names it, and works once it is granted', LIMIT, async ({ broker }) => {
  const service = await newService(broker, 'grants');
  await failEachMail(broker, service, 'dead-letter', 'mails-mailer-DLQ');
  await broker.admin.createTopic(service.fullName('invoices'));

  await grantAsAdvised(broker, (await service.run('find A-1 --topic invoices', { code: 3 })).stderr);
  expect((await service.run('find A-1 --topic invoices', { code: 1 })).stderr).toContain('Found 0 of');

  const redrive = 'dead-letters redrive --handler mail --via source --yes';
  const refused = await service.run(redrive, { code: 3 });
  expect(refused.stderr).toMatch(/grants\/mails.* grant this role the "produce" permission/);
  await broker.admin.call('POST', `/persistent/public/grants/mails/permissions/${ROLE}`, ['produce', 'consume']);
  await service.run(redrive);
  expect(await service.sentInTheEnd()).toEqual(MAILS);

  expect((await service.run('find mail-001')).stderr).toContain('Did not check retry topics that the config');
  const transport = closedAfterTest(transportOf(broker, ROLE));
  const { findings } = await rehearse(service.config, transport);
  expect(findings).toMatchObject([{ check: 'connection', status: 'unchecked' }]);
  await grantAsAdvised(broker, findings[0]!.message);
  expect(await rehearse(service.config, transport)).toMatchObject({ ok: true });
  expect((await service.run('find mail-001')).stderr).not.toContain('Did not check');
});

test('find names the grant on a dead letter topic that only another service reads', LIMIT, async ({ broker }) => {
  const service = await newService(broker, 'unread');
  service.config = { ...service.config, handlers: [service.handler({ deadLetterSubscription: false })] };
  await service.run(`provision --role ${ROLE}`, AS_ADMIN);

  const refused = await service.run('find mail-001', { code: 3 });

  expect(refused.stderr).toMatch(/mails-mailer-DLQ.* grant this role the "consume" permission/);
});

test.for(['producer_request_hold', 'producer_exception'])(
  'doctor names a topic that is full under the policy %s',
  LIMIT,
  async (policy, { broker }) => {
    const service = await newService(broker, policy);
    const archive = topic<string>('archive');
    const options = { name: 'store', source: mails, subscription: 'store', publishes: [archive] };
    const handlers = [defineHandler({ ...options, handle: () => success() })];
    service.config = { ...service.config, status: false, handlers };
    await service.run(`provision --role ${ROLE}`, AS_ADMIN);
    await broker.admin.createSubscription(service.fullName('archive'), 'slow');
    const transport = closedAfterTest(transportOf(broker, ADMIN));
    for (const name of ['mails', 'archive']) {
      const publisher = await transport.publisher(service.fullName(name));
      await publisher.publish({ payload: new Uint8Array(20_000), properties: {} }, publisher.nextSequenceId());
      await publisher.close();
    }
    const setQuota = (limitSize: number) =>
      broker.admin.call('POST', `/namespaces/public/${policy}/backlogQuota`, { limitSize, limitTime: -1, policy });
    const isAboutQuota = ({ message }: Finding) => /quota/i.test(message);
    const full = (name: string, status: string) => ({
      check: 'topics',
      status,
      message: expect.stringContaining(`the topic ${service.fullName(name)} is full`) as string,
    });
    await setQuota(1_000_000);
    expect(problemsOf(await service.run('doctor --json', AS_ADMIN)).filter(isAboutQuota)).toEqual([]);

    await setQuota(10_000);
    // The broker applies a namespace's policy to its topics after it has answered.
    for (const name of ['mails', 'archive']) {
      await expect
        .poll(() => broker.admin.stats(service.fullName(name)))
        .toMatchObject({ backlogQuotaLimitSize: 10_000 });
    }
    // `doctor` waits this long for a full topic. The calls above load topics, which can take longer on a busy machine.
    service.config = { ...service.config, connection: { operationTimeoutMs: 2_000 } };

    const asWorker = problemsOf(await service.run('doctor --json', { code: 1 }));
    expect(asWorker).toMatchObject([full('archive', 'error')]);
    const asAdmin = problemsOf(await service.run('doctor --json', { ...AS_ADMIN, code: 1 })).filter(isAboutQuota);
    expect(asAdmin).toMatchObject([{ ...full('mails', 'warning'), isOptional: true }, full('archive', 'error')]);
  },
);
