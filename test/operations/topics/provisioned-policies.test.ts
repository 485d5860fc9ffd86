// Which topic policies `provision` sets, and which it leaves alone. The integration tests set them on a real broker.
import { defineHandler, success, table, topic } from 'pulsework';
import { provision } from 'pulsework/operations';
import { expect, it } from 'vitest';
import { wireWithAdminApi, type AdminAnswer, type AdminRequest } from '../../support/fakes/admin-api.js';

interface Cluster {
  /** The policies that the topic `prices` has already. */
  readonly own?: Readonly<Record<string, unknown>>;
  readonly namespace?: object;
  readonly namespaceThreshold?: number;
  /** A policy takes effect only after it has been read back once. */
  readonly isSlow?: boolean;
  readonly rejects?: (request: AdminRequest) => number | false;
}

const INACTIVITY = 'inactiveTopicPolicies';
const THRESHOLD = 'compactionThreshold';
const QUOTAS = 'backlogQuotaMap';
const NO_QUOTA = { limitSize: -1, limitTime: -1, policy: 'producer_request_hold' };
const DEFAULTS = {
  [INACTIVITY]: expect.objectContaining({ deleteWhileInactive: false }),
  [THRESHOLD]: 10 * 2 ** 20,
  [QUOTAS]: { message_age: NO_QUOTA },
};
const prices = () => ({ tables: [table(topic('prices'))] });

async function open({ own = {}, namespace = {}, namespaceThreshold, isSlow, rejects }: Cluster = {}) {
  const policies: Record<string, unknown> = { ...own };
  const pending = new Map<string, unknown>();
  function answer(request: AdminRequest): AdminAnswer {
    const { method, path } = request;
    const [name, resource = '', query = ''] = path.split(/[/?]/);
    const status = rejects?.(request);
    if (status) return [status];
    if (method === 'PUT') return [204];
    if (name === 'namespaces') return [200, path.endsWith(THRESHOLD) ? namespaceThreshold : namespace];
    if (resource === 'partitions') return [200, { partitions: 0 }];
    if (resource === 'subscriptions') return [200, ['__compaction', 'billing']];
    return name === 'prices' ? answerPolicy(request, resource, query) : [404];
  }
  function answerPolicy({ method, body }: AdminRequest, resource: string, query: string): AdminAnswer {
    if (method === 'POST') {
      const quotas = { ...(policies[QUOTAS] as object), [query.replace(/.*=/, '')]: body };
      pending.set(...(resource === 'backlogQuota' ? ([QUOTAS, quotas] as const) : ([resource, body] as const)));
    }
    const value = policies[resource] ?? (query !== '' && resource === THRESHOLD ? namespaceThreshold : undefined);
    if (method === 'GET' || !isSlow) {
      Object.assign(policies, Object.fromEntries(pending));
      pending.clear();
    }
    return method === 'GET' && value !== undefined ? [200, value] : [204];
  }
  const transport = await wireWithAdminApi(answer);
  async function run(config: Parameters<typeof provision>[0] = prices()) {
    const steps = await provision(config, transport);
    return steps.filter(({ kind }) => kind === 'policy').map(({ status, detail }) => `${status}: ${detail}`);
  }
  return { policies, run };
}

it("provision protects a table's topic, and a second run changes nothing", async () => {
  const { policies, run } = await open();
  const details = ['keep while inactive', 'compact', 'no backlog quota by age'];

  expect(await run()).toEqual(details.map((detail) => `created: ${detail}`));
  expect(await run()).toEqual(details.map((detail) => `exists: ${detail}`));
  expect(policies).toEqual(DEFAULTS);
});

it.each([INACTIVITY, THRESHOLD, QUOTAS] as const)('provision waits until the broker has applied %s', async (name) => {
  const { [name]: _, ...own } = { ...DEFAULTS, [INACTIVITY]: { deleteWhileInactive: false } };
  const reads: string[] = [];
  const rejects = ({ method, path }: AdminRequest) => {
    if (method === 'POST') reads.length = 0;
    else reads.push(path);
    return false as const;
  };
  const { run } = await open({ own, isSlow: true, rejects });

  await run();

  expect(reads.slice(0, 2)).toEqual([expect.stringContaining(name), expect.stringContaining(name)]);
});

it.each<[string, unknown, RegExp]>([
  [INACTIVITY, { deleteWhileInactive: true }, /own policy deletes it while it is inactive$/],
  [THRESHOLD, 0, /own policy turns automatic compaction off$/],
  [QUOTAS, { message_age: { ...NO_QUOTA, limitTime: 60 } }, /own backlog quota by age can delete/],
])("provision reports a harmful value of the topic's own %s, and keeps it", async (name, value, reason) => {
  const { policies, run } = await open({ own: { [name]: value } });

  expect((await run()).filter((step) => step.startsWith('skipped'))).toEqual([expect.stringMatching(reason)]);
  expect(policies).toEqual({ ...DEFAULTS, [name]: value });
});

it.each([
  [0, 'created', DEFAULTS[THRESHOLD]],
  [1_000, 'exists', undefined],
])("with a compaction threshold of %i in the namespace, the table's is reported as %s", async (value, status, own) => {
  const { policies, run } = await open({ namespaceThreshold: value });

  expect(await run()).toContain(`${status}: compact`);
  expect(policies[THRESHOLD]).toBe(own);
});

it.each([
  [1_000, { destination_storage: NO_QUOTA }],
  [2 ** 30, {}],
])("provision lifts the namespace's quota of %i bytes only if it can block the table", async (limitSize, lifted) => {
  const namespace = { backlog_quota_map: { destination_storage: { ...NO_QUOTA, limitSize } } };
  const { policies, run } = await open({ namespace });

  await run();

  expect(policies[QUOTAS]).toEqual({ message_age: NO_QUOTA, ...lifted });
});

it.each([
  [403, /^skipped: the role may not set topic policies; ask an administrator to /],
  [405, /^skipped: topic policies are off; .* on the namespace$/],
])('provision says what to do instead if the broker answers a policy with HTTP %i', async (status, step) => {
  const { run } = await open({ rejects: ({ method }) => method === 'POST' && status });

  expect(await run()).toEqual(Array.from({ length: 3 }, (): unknown => expect.stringMatching(step)));
});

it.each([
  [`prices/${THRESHOLD}`, /^cannot create the policy "compact" on \S+prices: .*HTTP 500/],
  ['prices/messageTTL', /^cannot read the policies of \S+prices: .*HTTP 500/],
])('provision fails if the broker fails at %s', async (resource, message) => {
  const { run } = await open({ rejects: ({ path }) => path.startsWith(resource) && 500 });

  await expect(run()).rejects.toMatchObject({ code: 'BROKER_ERROR', message: expect.stringMatching(message) });
});

it.each([
  ['prices', ['created: keep while inactive']],
  ['non-persistent://public/default/prices', []],
])("provision does not compact a handler's source %s", async (source, steps) => {
  const { run } = await open();
  const options = { name: 'charge', source, subscription: 'billing', deadLetter: 'skip' } as const;

  expect(await run({ handlers: [defineHandler({ ...options, handle: () => success() })] })).toEqual(steps);
});
