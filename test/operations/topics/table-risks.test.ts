// Which policies of its topic endanger the keys of a table. The integration tests read such policies from a real broker.
import { expect, it } from 'vitest';
import { findTableRisks } from '../../../src/tools/operations/doctor/table-risks.js';

const HOLD = 'producer_request_hold';
const EVICT = 'consumer_backlog_eviction';
const NO_QUOTA = { limitSize: -1, limitTime: -1, policy: EVICT };
const quotas = (size: object = {}, age: object = {}) => ({
  quotas: { destination_storage: { ...NO_QUOTA, ...size }, message_age: { ...NO_QUOTA, ...age } },
});
const SAFE = { subscriptions: ['__compaction'], ...quotas() };
const retained = (retentionTimeInMinutes: number) => ({ retention: { retentionTimeInMinutes } });
const deleted = (deleteWhileInactive: boolean, when: string) => ({
  inactivity: { deleteWhileInactive, inactiveTopicDeleteMode: `delete_when_${when}` },
});

const NO_SUBSCRIPTION = /^error: .* has no compaction subscription/;
const NOT_COMPACTED = /^warning: .* is not compacted automatically/;
const COMPACTION_UNKNOWN = /^skipped: .* whether table \S+ is compacted/;
const QUOTA_UNKNOWN = /^skipped: .* every backlog quota/;
const blocks = (limit: string) => new RegExp(`^warning: the backlog quota .*\\(${limit}\\) can block its producers`);

it.each<[string, object, number | undefined, RegExp[]]>([
  ['is compacted', {}, 100, []],
  ['has no compaction subscription', { subscriptions: [] }, 100, [NO_SUBSCRIPTION]],
  ['has no subscription and no retention', { subscriptions: [], ...retained(0) }, 100, [NO_SUBSCRIPTION]],
  ['is retained forever', { subscriptions: [], ...retained(-1) }, 100, []],
  ['has no compaction threshold', {}, 0, [NOT_COMPACTED]],
  ['hides its threshold', {}, undefined, [COMPACTION_UNKNOWN]],
  [
    'hides its subscriptions',
    { subscriptions: undefined, isPartlyDenied: true },
    100,
    [COMPACTION_UNKNOWN, QUOTA_UNKNOWN],
  ],
  ['hides a quota', { quotas: { message_age: NO_QUOTA } }, 100, [QUOTA_UNKNOWN]],
  ['has a size quota of twice the threshold', quotas({ limitSize: 200, policy: HOLD }), 100, []],
  ['has a smaller size quota', quotas({ limitSize: 199, policy: HOLD }), 100, [blocks('199 bytes')]],
  [
    'has a size quota and no threshold',
    quotas({ limitSize: 900, policy: HOLD }),
    0,
    [NOT_COMPACTED, blocks('900 bytes')],
  ],
  ['evicts by size', quotas({ limitSize: 900 }), 100, [/\(900 bytes\) can delete its keys/]],
  ['has quotas of zero', quotas({ limitSize: 0 }, { limitTime: 0 }), 100, []],
  ['has an age quota', quotas({}, { limitTime: 30, policy: HOLD }), 100, [blocks('30 ?s')]],
  [
    'is deleted once it is read',
    deleted(true, 'subscriptions_caught_up'),
    100,
    [/^warning: the broker can delete table/],
  ],
  ['is retained although it is read', { ...deleted(true, 'subscriptions_caught_up'), ...retained(-1) }, 100, []],
  ['is deleted only without subscriptions', deleted(true, 'no_subscriptions'), 100, []],
  ['is never deleted', deleted(false, 'subscriptions_caught_up'), 100, []],
])('the risks of a table whose topic %s', async (_, policies, threshold, risks) => {
  const inspector = { adminUrl: 'set', topicExists: async () => true };
  const reader = {
    policiesOf: async (_topic: string, exists: boolean) => (exists ? { ...SAFE, ...policies } : {}),
    fetchCompactionThreshold: async () => threshold,
  };

  const findings = await findTableRisks('persistent://public/default/prices', inspector as never, reader as never);

  expect(findings.map(({ status, message }) => `${status}: ${message}`)).toEqual(
    risks.map((pattern): unknown => expect.stringMatching(pattern)),
  );
});

it('the risks of a table are not known without the admin API', async () => {
  expect(await findTableRisks('persistent://public/default/prices', {} as never)).toMatchObject([
    { status: 'skipped', fix: expect.stringContaining('PULSAR_ADMIN_URL') },
  ]);
});
