// Each rule of `wire-cuts` is tested with data that violates only that rule.
import { expect, it } from 'vitest';
import type { MessageId } from '../../../../src/core/message/message-id.js';
import { cutViolations, type CutFacts } from '../../../campaign/wire-cuts/wire-cuts-checks.js';
import { cutPlan, type CutPlan } from '../../../campaign/wire-cuts/wire-cuts-plan.js';

const PLAN: CutPlan = { ...(await cutPlan(1)), type: 'exclusive', partitions: 0, deduplicates: true, prefetch: 10 };
const id = (entryId: number): MessageId => ({
  ledgerId: 1,
  entryId,
  partition: -1,
  batchIndex: -1,
  batchSize: 0,
  topic: 't',
});
const arrival = (number: number, key = 'k', entryId = number) => ({ text: `m${number}`, key, id: id(entryId) });
const FIGURES = { backlog: 0, unacknowledged: 0, permits: [10], publishers: 1 };
const GOOD: CutFacts = {
  published: [0, 1, 2].map((number) => ({ text: `m${number}`, receipt: id(number) })),
  arrivals: [0, 1, 2].map((number) => arrival(number)),
  topics: [FIGURES],
  cuts: 1,
};

const violations = (facts: Partial<CutFacts>, plan: Partial<CutPlan> = {}) =>
  cutViolations({ ...PLAN, ...plan }, { ...GOOD, ...facts });

it('the wire-cuts check reports no violation when messages arrive in order and some are redelivered', () => {
  expect(violations({ arrivals: [arrival(0), arrival(1), arrival(0), arrival(1), arrival(2)] })).toEqual([]);
});

it.each<[string, Partial<CutFacts>, readonly string[]]>([
  ['a run without a disconnect', { cuts: 0 }, ['no connection was cut: the run has shown nothing']],
  [
    'a message without a receipt',
    { published: [...GOOD.published, { text: 'm3', receipt: new Error('refused') }] },
    ['1 published without a receipt: m3 (refused)'],
  ],
  ['a lost message', { arrivals: [arrival(0), arrival(2)] }, ['1 published with a receipt but never received: m1']],
  [
    'a receipt with the wrong message id',
    { published: [...GOOD.published.slice(0, 2), { text: 'm2', receipt: id(9) }] },
    ['1 not at the place that the receipt names: m2 (receipt 1:9:-1, received from 1:2:-1)'],
  ],
  [
    'a message that is stored twice',
    { arrivals: [...GOOD.arrivals, arrival(2, 'k', 3)] },
    ['1 stored twice by a broker that deduplicates: m2 (1:2:-1, 1:3:-1)'],
  ],
  [
    'an out-of-order message',
    { arrivals: [arrival(0), arrival(2), arrival(1)] },
    ['1 came after a later one: m1 of partition -1'],
  ],
  ['a backlog', { topics: [{ ...FIGURES, backlog: 2 }] }, ['the topic has a backlog of 2']],
  ['an unacknowledged message', { topics: [{ ...FIGURES, unacknowledged: 1 }] }, ['the topic has 1 unacknowledged']],
  ['an extra publisher', { topics: [{ ...FIGURES, publishers: 2 }] }, ['the topic has 2 publishers']],
  ['an extra consumer', { topics: [{ ...FIGURES, permits: [10, 10] }] }, ['the topic has 2 consumers']],
  ['too many permits', { topics: [{ ...FIGURES, permits: [11] }] }, ['the topic has 11 permits of 10']],
  ['too few permits', { topics: [{ ...FIGURES, permits: [5] }] }, ['the topic has 5 permits of 10']],
])('the wire-cuts check reports %s', (_, facts, expected) => {
  expect(violations(facts)).toEqual(expected);
});

it('the wire-cuts check accepts the receipt id -1:-1 of a deduplicated message', () => {
  const published = [...GOOD.published.slice(0, 2), { text: 'm2', receipt: { ...id(-1), ledgerId: -1 } }];

  expect(violations({ published })).toEqual([]);
});

it('the wire-cuts check requires order per key on Key_Shared, and no order on Shared', () => {
  const arrivals = [arrival(0, 'a'), arrival(2, 'b'), arrival(1, 'a')];
  const late = [arrival(1, 'a'), arrival(0, 'a'), arrival(2, 'b')];

  expect(violations({ arrivals }, { type: 'key-shared' })).toEqual([]);
  expect(violations({ arrivals: late }, { type: 'key-shared' })).toEqual(['1 came after a later one: m0 of key a']);
  expect(violations({ arrivals: late }, { type: 'shared' })).toEqual([]);
});

it('the wire-cuts check allows a message to be stored twice without deduplication', () => {
  expect(violations({ arrivals: [...GOOD.arrivals, arrival(2, 'k', 3)] }, { deduplicates: false })).toEqual([]);
});
