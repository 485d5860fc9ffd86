// The commands that copy messages, run twice at once and then again, on Pulsar. Each mail must be sent once.
import { randomUUID } from 'node:crypto';
import { dashboard } from 'pulsework/dashboard';
import { Messages } from 'pulsework/operations';
import { wire } from 'pulsework/wire';
import { expect, vi } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { callApi } from '../../support/dashboard-api.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import { MailService, mails } from '../support/mail-service.js';
import { ids } from '../support/story.js';

const RETRIES = 'mails-mailer-RETRY';
const DEAD_LETTERS = 'mails-mailer-DLQ';
const MAILS = ids('mail', 40);

/** Starts three workers with dashboards, and lets every mail fail once. */
async function afterFailures(pulsar: SharedPulsar, outcome: 'retry' | 'dead-letter', partitions: number) {
  const { serviceUrl, adminUrl } = pulsar.address;
  const namespace = `public/overlap-${randomUUID()}`;
  await pulsar.admin.createNamespace(namespace);
  const service = new MailService(pulsar.admin, namespace, { PULSAR_URL: serviceUrl, PULSAR_ADMIN_URL: adminUrl });
  const letters = outcome === 'retry' ? RETRIES : DEAD_LETTERS;
  if (partitions > 0) await pulsar.admin.createPartitionedTopic(service.fullName(letters), partitions);
  const dashboards = [1, 2, 3].map(() => dashboard({ port: 0 }));
  const workers = [];
  for (const plugin of dashboards) workers.push(await service.startWorker(wire({ serviceUrl, adminUrl }), [plugin]));
  const publisher = workers[0]!.publisher(mails);
  service.outcome = outcome;
  await Promise.all(MAILS.map((id) => publisher.publish(id, { key: id })));
  await expect.poll(() => service.backlog(letters)).toBe(MAILS.length);
  await expect.poll(() => service.backlog('mails')).toBe(0);
  service.outcome = 'send';
  return { service, namespace, dashboards, workers };
}

/** Leaves the retries of all mails on a topic with a limit, and no worker. */
async function withLimit(
  pulsar: SharedPulsar,
  limit: number,
  partitions: number,
  policy = 'maxConsumersPerTopic',
): Promise<MailService> {
  const { service, namespace, workers } = await afterFailures(pulsar, 'retry', partitions);
  await Promise.all(workers.map((worker) => worker.close()));
  await pulsar.admin.call('POST', `/namespaces/${namespace}/${policy}`, limit);
  // The topic has the limit once it is loaded again.
  await pulsar.admin.unload(service.fullName(RETRIES));
  return service;
}

function twiceAtOnce<T>(run: () => Promise<T>): Promise<T[]> {
  return Promise.all([run(), run()]);
}

test.for([0, 3])(
  'two `retries run` and two dashboards at once run each retry once, with %i partitions',
  async (partitions, { pulsar }) => {
    const { service, dashboards } = await afterFailures(pulsar, 'retry', partitions);

    const [answers] = await Promise.all([
      Promise.all(dashboards.slice(0, 2).map((each) => callApi(each, 'retries/run', { handler: 'mail' }))),
      twiceAtOnce(() => service.run('retries run mail --yes')),
    ]);

    expect(await service.sentInTheEnd()).toEqual(MAILS);
    const complete = { status: 200, body: { isComplete: true } };
    expect(answers).toMatchObject([complete, complete]);
    const repeated = await service.run('retries run mail --yes --json');
    expect(repeated.json()).toEqual([{ total: 0, notes: [], isComplete: true }]);
    expect(await service.sentInTheEnd()).toEqual(MAILS);
  },
);

test('`retries run` by id works for four messages at once, and a later command for all runs only the others', async ({
  pulsar,
}) => {
  const { service } = await afterFailures(pulsar, 'retry', 0);
  const [listed] = (await service.run('retries list mail --limit 4 --json')).json() as [{ retries: { id: string }[] }];

  await Promise.all(listed.retries.map(({ id }) => service.run(`retries run mail ${id} --yes`)));
  await expect.poll(() => service.backlog(RETRIES)).toBe(MAILS.length - 4);

  expect(service.sent).toHaveLength(4);
  const late = await service.run(`retries run mail ${listed.retries[0]!.id} --yes`, { code: 1 });
  expect(late.stderr).toContain('Found no waiting retry');
  expect((await service.run('retries run mail --yes')).stdout).toContain(`${MAILS.length - 4} retries are due now`);
  expect(await service.sentInTheEnd()).toEqual(MAILS);
});

test.for([
  { limit: 'maxConsumersPerTopic', count: 2, partitions: 0 },
  { limit: 'maxConsumersPerTopic', count: 2, partitions: 3 },
  { limit: 'maxSubscriptionsPerTopic', count: 2, partitions: 0 },
] as const)(
  '`retries run` copies nothing if $limit leaves no room for its lock, with $partitions partitions',
  async ({ limit, count, partitions }, { pulsar }) => {
    const service = await withLimit(pulsar, count, partitions, limit);
    if (limit === 'maxConsumersPerTopic') await service.startWorker(wire({ serviceUrl: pulsar.address.serviceUrl }));

    const result = await service.run('retries run mail --yes', { code: 1 });

    expect(result.stderr).toMatch(new RegExp(`leaves no room for the lock.*raise ${limit}`));
    expect(service.sent).toEqual([]);
  },
);

test('two `retries run` take turns if the consumer limit has room for only one lock', async ({ pulsar }) => {
  const service = await withLimit(pulsar, 4, 0);

  await twiceAtOnce(() => service.run('retries run mail --yes'));

  await service.startWorker(wire({ serviceUrl: pulsar.address.serviceUrl }));
  expect(await service.sentInTheEnd()).toEqual(MAILS);
});

test('`retries run` waits for a lock whose holder fills the consumer limit', async ({ pulsar }) => {
  const service = await withLimit(pulsar, 3, 0);
  const { serviceUrl, adminUrl } = pulsar.address;
  const holder = closedAfterTest(wire({ serviceUrl }));
  const lock = await holder.exclusiveReader(service.fullName(RETRIES), 'retries-mailer');
  const reader = await holder.exclusiveReader(service.fullName(RETRIES), 'other');
  const transport = closedAfterTest(wire({ serviceUrl, adminUrl }));
  const attempts = vi.spyOn(transport, 'exclusiveReader');
  const onProgress = vi.fn();

  const running = new Messages({ ...service.config, transport }).retryNow({ handler: 'mail', onProgress });
  await Promise.race([running, expect.poll(() => attempts.mock.calls.length).toBeGreaterThanOrEqual(3)]);
  expect(onProgress).not.toHaveBeenCalledWith(1);
  await reader.close();
  await lock.close();

  expect(await running).toMatchObject({ total: MAILS.length, isComplete: true });
  await service.startWorker(wire({ serviceUrl }));
  expect(await service.sentInTheEnd()).toEqual(MAILS);
});

test('`retries run` that is stopped while it waits for the lock does not call its retry missing', async ({
  pulsar,
}) => {
  const { service } = await afterFailures(pulsar, 'retry', 0);
  const { serviceUrl, adminUrl } = pulsar.address;
  await closedAfterTest(wire({ serviceUrl })).exclusiveReader(service.fullName(RETRIES), 'retries-mailer');
  const transport = closedAfterTest(wire({ serviceUrl, adminUrl }));
  const attempts = vi.spyOn(transport, 'exclusiveReader');
  const messages = new Messages({ ...service.config, transport });
  const [listed] = (await service.run('retries list mail --limit 1 --json')).json() as [{ retries: { id: string }[] }];
  const stop = new AbortController();

  const running = messages.retryNow({ handler: 'mail', id: listed.retries[0]!.id, signal: stop.signal });
  await expect.poll(() => attempts.mock.calls.length).toBeGreaterThanOrEqual(2);
  stop.abort();

  const { total, isComplete, notes } = await running;
  expect({ total, isComplete }).toEqual({ total: 0, isComplete: false });
  expect(notes).toEqual([expect.stringContaining('waited for it'), 'The operation was stopped before its end.']);
});

test("`retries run` reports a topic's full consumer limit, and waits for no other command", async ({ pulsar }) => {
  const service = await withLimit(pulsar, 1, 0);

  const { stderr } = await service.run('retries run mail --yes', { code: 1 });

  expect(stderr).toMatch(/leaves no room for the lock.*raise maxConsumersPerTopic/);
  expect(await service.backlog(RETRIES)).toBe(MAILS.length);
});

test('a command that an unload has interrupted skips the retries that another command has run meanwhile', async ({
  pulsar,
}) => {
  const { service, workers } = await afterFailures(pulsar, 'retry', 0);
  const { serviceUrl, adminUrl } = pulsar.address;
  // The unload would also redeliver the mails that a worker has not acknowledged yet.
  await Promise.all(workers.map((worker) => worker.close()));
  const transport = closedAfterTest(wire({ serviceUrl, adminUrl, reconnectMinMs: 3_000, reconnectMaxMs: 3_000 }));
  let copied = 0;
  const overtake = async (): Promise<number> => {
    await pulsar.admin.unload(service.fullName(RETRIES));
    // Loads the topic again.
    await service.backlog(RETRIES);
    const copiedBeforeUnload = copied;
    await service.run('retries run mail --yes');
    return copiedBeforeUnload;
  };
  let overtaking = Promise.resolve(0);
  const onProgress = (count: number): void => {
    copied = count;
    if (count === 1) overtaking = overtake();
  };

  // The command fails if the unload interrupts an acknowledgement.
  await new Messages({ ...service.config, transport })
    .retryNow({ handler: 'mail', onProgress })
    .catch((error: unknown) => expect(error).toMatchObject({ code: 'CONNECTION_LOST' }));
  const copiedBeforeUnload = await overtaking;
  await service.startWorker(wire({ serviceUrl }));

  const sent = await service.sentInTheEnd();
  expect([...new Set(sent)]).toEqual(MAILS);
  // Even without a second command, an unload can lose confirmed acknowledgements, and repeat the copy in flight.
  const repeated = new Set(sent.filter((id, index) => sent.indexOf(id) !== index));
  expect(repeated.size).toBeLessThanOrEqual(copiedBeforeUnload + 1);
});

test.for(['handler', 'retry-topic', 'source'])(
  'two redrives at once via %s, and a third afterwards, deliver each letter once',
  async (route, { pulsar }) => {
    const { service } = await afterFailures(pulsar, 'dead-letter', 3);
    const redrive = () => service.run(`dead-letters redrive --handler mail --via ${route} --yes`);

    await twiceAtOnce(redrive);
    await redrive();

    expect(await service.sentInTheEnd()).toEqual(MAILS);
    expect(await service.backlog(DEAD_LETTERS)).toBe(0);
  },
);

test('two imports at once, and a third afterwards, restore each letter once', async ({ pulsar }) => {
  const { service } = await afterFailures(pulsar, 'dead-letter', 3);
  const { stdout: exported } = await service.run('dead-letters export');
  await twiceAtOnce(() => service.run('dead-letters purge --all --yes'));
  const restore = () => service.run('dead-letters import -', { stdin: exported });

  await twiceAtOnce(restore);
  await restore();
  await service.run('dead-letters redrive --all --yes');

  expect(await service.sentInTheEnd()).toEqual(MAILS);
});
