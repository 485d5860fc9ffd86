// What `doctor` says about the policies of a namespace, missing topics and routes.
import { TransportError, defineHandler, success, table, topic } from 'pulsework';
import { diagnose } from 'pulsework/operations';
import { defineWorkflow, memoryWorkflowStore, signalOn } from 'pulsework/workflow';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { wireWithAdminApi } from '../../support/fakes/admin-api.js';
import { texts } from '../messages/messages-kit.js';

type Config = Parameters<typeof diagnose>[0];

const handler = (options: object = {}) =>
  defineHandler({ name: 'charge', source: 'orders', subscription: 'billing', handle: () => success(), ...options });

/** Leaves out the line that says that the check has passed. */
async function findingsOf(check: string, config: Config, namespace: object = {}, existingTopic?: string, more = {}) {
  const answers: Record<string, object> = {
    'namespaces/public/default': namespace,
    'brokers/configuration/runtime': {},
    ...more,
  };
  const transport = await wireWithAdminApi(({ path }) => (path in answers ? [200, answers[path]] : [404]));
  if (existingTopic !== undefined) {
    await (await transport.publisher(`persistent://public/default/${existingTopic}`)).close();
  }
  return (await diagnose(config, transport))
    .filter((each) => each.check === check && !/^(no policy|every topic|no codec) /.test(each.message))
    .map(({ status, message }) => `${status}: ${message}`);
}

describe('retention', () => {
  const charge = { handlers: [handler()] };
  const broadcast = { handlers: [handler({ type: 'broadcast' })] };
  const retained = { retention_policies: { retentionTimeInMinutes: 60 } };
  const quota = (limit: object, policy = 'consumer_backlog_eviction') => ({
    ...retained,
    backlog_quota_map: { destination_storage: { limitSize: 0, limitTime: 0, policy, ...limit } },
  });
  const discards = [/^warning: the backlog quota of \S+orders discards/, /^warning: .*orders-billing-DLQ discards/];

  it.each<[string, Config, object, RegExp[]]>([
    [
      'a source without retention',
      charge,
      {},
      [/^ok: "find" and "replay" need retention.* restore .* oldest backup .* public\/default$/],
    ],
    ['a source with retention', charge, retained, []],
    ['a broadcast without retention', broadcast, {}, [/^warning: .* the broadcast "charge" can miss messages/]],
    ['a broadcast with retention', broadcast, retained, []],
    ['a size quota that evicts', charge, quota({ limitSize: 1 }), discards],
    ['an age quota that evicts', charge, quota({ limitTime: 1 }), discards],
    ['a quota without a limit', charge, quota({}), []],
    ['a quota that holds the producers', charge, quota({ limitSize: 1 }, 'producer_request_hold'), []],
    [
      'subscriptions that expire',
      { ...charge, status: true },
      { ...retained, subscription_expiration_time_minutes: 5 },
      [/^error: the subscription that keeps the dead letters of .* after 5 min/, /^error: .* keeps the pauses of /],
    ],
    [
      'a table that was not provisioned',
      { tables: [table(topic('prices'))] },
      {},
      [/^error: table \S+prices has no compaction subscription/, /^ok: table \S+prices can miss updates/],
    ],
  ])('doctor judges %s', async (_, config, namespace, findings) => {
    expect(await findingsOf('retention', config, namespace)).toEqual(texts(...findings));
  });

  it.each([
    ['its namespace', { retention_policies: { retentionTimeInMinutes: -1 } }, {}],
    ['the broker', {}, { defaultRetentionTimeInMinutes: '43200' }],
  ])('the advice for a source that turns off the retention of %s changes only that topic', async (_, own, broker) => {
    const answers = {
      'brokers/configuration/runtime': broker,
      'orders/retention?applied=true': { retentionTimeInMinutes: 0 },
    };

    expect(await findingsOf('retention', charge, own, 'orders', answers)).toEqual(
      texts(/^ok: "find" and "replay" .* topicPolicies set-retention --time 7d --size -1 \S+\/orders$/),
    );
  });

  describe('commands', () => {
    const tables = [table(topic('orders'))];
    const cache = handler({ name: 'cache', subscription: 'cache', type: 'broadcast' });

    /** @param denied the admin resources that the role may not read */
    async function adviceFor(config: Config, denied = /^$/) {
      const answers: Record<string, object> = {
        'namespaces/public/default': {},
        'brokers/configuration/runtime': {},
        'orders/retention?applied=true': { retentionTimeInMinutes: 0 },
      };
      const transport = await wireWithAdminApi(({ path }) => {
        if (denied.test(path)) return [403];
        return path in answers ? [200, answers[path]] : [404];
      });
      await (await transport.publisher('persistent://public/default/orders')).close();
      const findings = await diagnose(config, transport);
      return findings.map(({ message, fix }) => fix ?? message).filter((text) => text.includes('set-retention'));
    }

    it.each([
      ['table', { tables, handlers: [] }],
      ['broadcast', { handlers: [cache] }],
    ])('a %s gets an hour, or a week if a handler can replay its topic', async (_, config) => {
      expect(await adviceFor(config)).toEqual(texts(/--time 1h/));
      expect(await adviceFor({ ...config, handlers: [...config.handlers, handler()] })).toEqual(
        texts(/--time 7d/, /--time 7d/),
      );
    });

    it('an unreadable retention gets no note, and a broadcast asks for a check first', async () => {
      expect(await adviceFor({ tables, handlers: [handler(), cache] }, /retention/)).toEqual(
        texts(/^check the topic's retention.*if it has none, run: pulsar-admin/),
      );
    });

    it("the namespace is left alone if the broker's default is unreadable", async () => {
      expect(await adviceFor(charge, /^brokers/)).toEqual(texts(/topicPolicies set-retention --time 7d/));
    });
  });

  it('the advice for a broadcast from one partition names the whole topic, as Pulsar requires', async () => {
    const transport = await wireWithAdminApi(({ path }) => (path === 'namespaces/public/default' ? [200, {}] : [404]));
    const handlers = [handler({ type: 'broadcast', source: 'orders-partition-0' })];

    expect(await diagnose({ handlers }, transport)).toContainEqual(
      expect.objectContaining({ fix: expect.stringMatching(/set-retention --time 1h --size -1 \S+\/orders$/) }),
    );
  });
});

it.each([
  [undefined, 'ok'],
  ['ordrs', 'warning'],
])('a missing source is suspicious only in a namespace that has topics (%s)', async (existingTopic, status) => {
  expect(await findingsOf('topics', { handlers: [handler()] }, {}, existingTopic)).toEqual(
    texts(new RegExp(`^${status}: the source topic \\S+orders does not exist yet`)),
  );
});

it.each([
  { ageSeconds: 60, findings: [] },
  { ageSeconds: 61, findings: [/^warning: the topic \S+orders is full: its backlog quota is exceeded/] },
])(
  'doctor compares a backlog that is $ageSeconds s old with a blocking quota of 60 s',
  async ({ ageSeconds, findings }) => {
    const quota = { limitSize: -1, limitTime: 60, policy: 'producer_request_hold' };
    const namespace = { backlog_quota_map: { message_age: quota } };
    const answers = { 'orders/stats': { backlogSize: 100, oldestBacklogMessageAgeSeconds: ageSeconds } };

    expect(await findingsOf('topics', { handlers: [handler()] }, namespace, 'orders', answers)).toEqual(
      texts(...findings),
    );
  },
);

it('the trigger of an older workflow version is checked like any other while its topic can be created', async () => {
  const version = (number: number, triggers: ReturnType<typeof signalOn>[]) =>
    defineWorkflow({ name: 'pay', version: number, input: z.any(), triggers, run: async () => undefined });
  const definitions = [version(1, [signalOn('legacy', { signal: 'paid', id: () => 'a' })]), version(2, [])];

  expect(await findingsOf('topics', { workflows: { store: memoryWorkflowStore(), definitions } })).toEqual(
    texts(/^ok: the source topic \S+legacy does not exist yet/),
  );
});

it('a missing source is no finding if the application publishes to it', async () => {
  const producer = handler({ name: 'take', source: 'carts', publishes: [topic('orders')] });

  expect(await findingsOf('topics', { handlers: [handler(), producer] })).toEqual(texts(/source topic \S+carts does/));
});

it('a check that the role may not make is not reported as passed', async () => {
  const transport = await wireWithAdminApi(() => [403]);

  const findings = await diagnose({ handlers: [handler()] }, transport);

  expect(findings.filter(({ check }) => check === 'retention')).toMatchObject([{ status: 'skipped' }]);
  expect(findings).toContainEqual({ check: 'connection', status: 'ok', message: 'the brokers are reachable' });
});

const created = z.object({ type: z.literal('created') });

it.each([
  ['lists its types', created, /^warning: .* has a route for "paid", which its schema rejects$/],
  ['describes no payload', z.null(), /^ok: handler "charge" routes /],
  ['allows any type', z.object({ type: z.string() }), /^ok: handler "charge" routes /],
  ['lists a type and allows others', z.union([created, z.object({ type: z.string() })]), /^ok: .* routes /],
])('doctor compares the routes with a schema that %s', async (_, payload, finding) => {
  const handlers = [handler({ source: topic('orders', { payload }), when: { type: ['created', 'paid'] } })];

  expect(await findingsOf('schemas', { handlers })).toEqual(texts(finding));
});

describe('a source topic that cannot be used', () => {
  const version = (number: number, topics: string[]) =>
    defineWorkflow({
      ...{ name: 'pay', version: number, input: z.any(), run: async () => undefined },
      triggers: topics.map((name) => signalOn(name, { signal: 'paid', id: () => 'a' })),
    });
  const refusal = (code: 'NOT_ALLOWED' | 'BROKER_ERROR') => () =>
    Promise.reject(new TransportError(code, `legacy: ${code}`, { retriable: false }));
  const missing = async () => true;
  const retired = /^warning: \S+legacy is missing or forbidden, so workers start without the trigger/;

  it.each([
    ['is a warning if only an older version has its trigger', [], missing, retired],
    ['is a warning if the role may not use it for that version', [], refusal('NOT_ALLOWED'), retired],
    ['is an error if the broker fails', [], refusal('BROKER_ERROR'), /^error: legacy: BROKER_ERROR/],
    ['is an error if the newest version has its trigger', ['legacy'], missing, /^error: .*legacy does not exist/],
  ])('%s', async (_, newestTriggers, answer, finding) => {
    const transport = await wireWithAdminApi(() => [404]);
    vi.spyOn(transport, 'isTopicMissing').mockImplementation(async (name) => name.endsWith('/legacy') && answer());
    const definitions = [version(1, ['legacy']), version(2, newestTriggers)];

    const findings = await diagnose({ workflows: { store: memoryWorkflowStore(), definitions } }, transport);

    expect(
      findings.flatMap(({ check, status, message }) =>
        check === 'topics' && message.includes('legacy') ? `${status}: ${message}` : [],
      ),
    ).toEqual(texts(finding));
  });
});

it('a source that exists is no finding', async () => {
  expect(await findingsOf('topics', { handlers: [handler()] }, {}, 'orders')).toEqual([]);
});
