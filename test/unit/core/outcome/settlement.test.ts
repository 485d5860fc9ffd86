import { describe, expect, it, vi } from 'vitest';
import { fixedBackoff } from '../../../../src/core/outcome/backoff.js';
import {
  defer,
  dependencyDown,
  fatal,
  outcomeProblem,
  poison,
  publishRejectedOutcome,
  retry,
  retryAfter,
  skip,
  success,
  undecodableOutcome,
  type Outcome,
} from '../../../../src/core/outcome/outcome.js';
import {
  outageProbeDelayMs,
  redeliveryStrategy,
  settlementFor,
  type Settlement,
  type SettlementContext,
} from '../../../../src/core/outcome/settlement.js';
import { SUBSCRIPTION_TYPES, type Ordering } from '../../../../src/core/message/subscription-spec.js';
import { topic } from '../../../../src/core/message/topic.js';
import { settlementFacts } from '../../../support/fixtures/settlement-facts.js';

const NOW = Date.UTC(2026, 0, 1);
const ORDERINGS: readonly Ordering[] = ['none', 'key', 'partition'];
const MAX_DELIVERIES = 3;

function facts(more: Partial<SettlementContext> = {}): SettlementContext {
  const policy = { maxDeliveries: MAX_DELIVERIES, backoff: (redeliveries: number) => 100 * (redeliveries + 1) };
  return settlementFacts({ policy, now: NOW, ...more });
}

/** A settlement in one line, so that the whole table can be read. */
function shown(settlement: Settlement): string {
  if (settlement.kind === 'acknowledge') return `acknowledge, ${settlement.messages.length} messages`;
  if (settlement.kind === 'dead-letter') return `dead-letter ${settlement.cause}`;
  if (settlement.kind === 'leave') return 'leave';
  if (settlement.kind !== 'redeliver') return `${settlement.kind} ${settlement.cause}`;
  const spends = settlement.spendsAttempt ? 'spends' : 'free';
  const outage = settlement.outage === undefined ? '' : ` outage ${settlement.outage.dependency}`;
  return `redeliver ${settlement.strategy} ${settlement.delayMs} ms ${spends}${outage}`;
}

const receipts = topic('receipts');
const bad = new Error('bad');

/** Outcome, and what follows on attempt 1, 2 and 3 of 3; `*` stands for the strategy of type and ordering. */
const TABLE: readonly (readonly [string, Outcome, string, string, string])[] = [
  ['success()', success(), ...same('acknowledge, 0 messages')],
  ['success(message)', success(receipts.message(1)), ...same('acknowledge, 1 messages')],
  ['skip', skip('not mine'), ...same('acknowledge, 0 messages')],
  ['retry', retry(), 'redeliver * 100 ms spends', 'redeliver * 200 ms spends', 'dead-letter redeliveries-exhausted'],
  [
    'a rejected outgoing message',
    publishRejectedOutcome(bad),
    'redeliver * 100 ms spends',
    'redeliver * 200 ms spends',
    'dead-letter publish-refused',
  ],
  [
    'retryAfter(7)',
    retryAfter(7),
    'redeliver * 7 ms spends',
    'redeliver * 7 ms spends',
    'dead-letter redeliveries-exhausted',
  ],
  ['defer(7)', defer(7), ...same('redeliver local 7 ms free')],
  ['defer(a future Date)', defer(new Date(NOW + 9)), ...same('redeliver local 9 ms free')],
  ['defer(a past Date)', defer(new Date(NOW - 9)), ...same('redeliver local 0 ms free')],
  ['poison', poison('bad'), ...same('dead-letter poison')],
  ['an undecodable payload', undecodableOutcome(bad), ...same('dead-letter undecodable')],
  ['dependencyDown', dependencyDown('db'), ...same('redeliver local 1000 ms free outage db')],
  [
    'dependencyDown with retryAfterMs',
    dependencyDown('db', { retryAfterMs: 40 }),
    ...same('redeliver local 40 ms free outage db'),
  ],
  ['fatal', fatal('stop'), ...same('leave')],
];

function same(settlement: string): [string, string, string] {
  return [settlement, settlement, settlement];
}

describe('the choice of ack, redelivery or dead letter (settlementFor)', () => {
  const cases = TABLE.flatMap(([name, outcome, ...settlements]) =>
    SUBSCRIPTION_TYPES.flatMap((type) => ORDERINGS.map((ordering) => ({ name, outcome, type, ordering, settlements }))),
  );
  it.each(cases)(
    'for the outcome $name on a $type subscription with ordering $ordering, returns $settlements on attempts 1 to 3',
    ({ outcome, type, ordering, settlements }) => {
      const strategy = (type === 'shared' || type === 'key-shared') && ordering === 'none' ? 'hold' : 'local';
      const expected = settlements.map((settlement) => settlement.replace('*', strategy));
      const actual = [1, 2, 3].map((attempt) => shown(settlementFor(outcome, facts({ type, ordering, attempt }))));
      expect(actual).toEqual(expected);
    },
  );
});

describe('messages whose handler asks for a retry', () => {
  it('are dead-lettered when the attempt number exceeds maxDeliveries', () => {
    expect(shown(settlementFor(retry(), facts({ attempt: 9 })))).toBe('dead-letter redeliveries-exhausted');
  });

  it('are dead-lettered immediately when maxDeliveries is 1', () => {
    const policy = { maxDeliveries: 1, backoff: fixedBackoff(1) };
    expect(settlementFor(retry(), facts({ policy })).kind).toBe('dead-letter');
  });

  it("carry the failure's reason and error, whether they are retried or dead-lettered", () => {
    for (const attempt of [1, MAX_DELIVERIES]) {
      expect(settlementFor(retry(bad), facts({ attempt }))).toMatchObject({ failure: { reason: 'bad', error: bad } });
    }
  });

  it('cause one backoff call per retry, and none on the last attempt or for retryAfter', () => {
    const backoff = vi.fn(() => 5);
    const policy = { maxDeliveries: 2, backoff };
    settlementFor(retry(), facts({ policy, attempt: 1 }));
    settlementFor(retry(), facts({ policy, attempt: 2 }));
    settlementFor(retryAfter(9), facts({ policy, attempt: 1 }));
    expect(backoff).toHaveBeenCalledOnce();
  });

  it('make settlementFor throw POLICY_FAILED if the backoff returns NaN', () => {
    const policy = { maxDeliveries: 2, backoff: () => NaN };
    expect(() => settlementFor(retry(), facts({ policy }))).toThrow(expect.objectContaining({ code: 'POLICY_FAILED' }));
  });
});

describe('a retry() outcome with its own backoff', () => {
  it("uses that backoff instead of the policy's", () => {
    const outcome = retry('busy', { backoff: (redeliveries) => 7 * (redeliveries + 1) });
    expect(shown(settlementFor(outcome, facts({ attempt: 2 })))).toBe('redeliver hold 14 ms spends');
  });

  it('throws if the backoff returns an invalid delay', () => {
    expect(() => settlementFor(retry('busy', { backoff: () => -1 }), facts())).toThrow(/a backoff must return/);
  });
});

describe('the redelivery strategy', () => {
  it.each([
    ['shared', 'none', 'hold'],
    ['key-shared', 'none', 'hold'],
    ['key-shared', 'key', 'local'],
    ['shared', 'partition', 'local'],
    // A redelivery request sends the whole subscription again there (N-31).
    ['exclusive', 'none', 'local'],
    ['failover', 'none', 'local'],
  ] as const)(
    'for subscription type %s with ordering %s is "%s" (hold: delayed nack, local: in-memory retry)',
    (type, ordering, strategy) => {
      expect(redeliveryStrategy(facts({ type, ordering }))).toBe(strategy);
    },
  );

  it('is an in-memory retry if the broker cannot redeliver', () => {
    expect(redeliveryStrategy(facts({ canRedeliver: false }))).toBe('local');
  });

  it.each([
    ['shared', 600_000, false, 'local'],
    ['shared', 600_001, false, 'republish'],
    ['key-shared', 60_000, false, 'local'],
    ['key-shared', 60_001, false, 'republish'],
    ['shared', 1, true, 'republish'],
  ] as const)(
    'for subscription type %s with a retry topic and defer(%i ms) (limit on waiting messages reached: %s) is "%s"',
    (type, delayMs, isWaitLimitReached, strategy) => {
      const given = facts({ type, republishes: true, hasTooManyWaitingDeliveries: isWaitLimitReached });
      expect(settlementFor(defer(delayMs), given)).toMatchObject({ strategy });
      expect(settlementFor(retryAfter(delayMs), given)).toMatchObject({ strategy: 'republish' });
    },
  );

  it('is the retry topic for a long defer() if one is configured, and otherwise an in-memory wait', () => {
    expect(shown(settlementFor(defer(700_000), facts({ republishes: true })))).toBe(
      'redeliver republish 700000 ms free',
    );
    expect(shown(settlementFor(defer(700_000), facts()))).toBe('redeliver local 700000 ms free');
  });
});

describe("while a handler's dependency is down", () => {
  it.each([
    [1_000, 0, 1_000],
    [1_000, 1, 2_000],
    [1_000, 5, 32_000],
    [1_000, 6, 60_000],
    [1_000, 5_000, 60_000],
    [0, 0, 1],
    [0, 5, 32],
    [0, 2_000, 60_000],
    [90_000, 3, 90_000],
  ])('with retryAfterMs %i and %i earlier retries, the next retry is delayed by %i ms', (delayMs, probes, waits) => {
    expect(outageProbeDelayMs(delayMs, probes)).toBe(waits);
  });
});

describe("validation of a handler's return value (outcomeProblem)", () => {
  it.each(TABLE.map(([name, outcome]) => [name, outcome] as const))('accepts %s', (_, outcome) => {
    expect(outcomeProblem(outcome)).toBeUndefined();
  });

  it.each([
    ['a negative delay', retryAfter(-1), 'retryAfter() expects a delay of 0 ms or more, such as seconds(30), got -1'],
    [
      'a delay that is not a number',
      retryAfter(NaN),
      'retryAfter() expects a delay of 0 ms or more, such as seconds(30), got NaN',
    ],
    [
      'a delay that is a string',
      retryAfter('5' as never),
      'retryAfter() expects a delay of 0 ms or more, such as seconds(30), got "5"',
    ],
    ['a negative deferral', defer(-1), 'defer() expects a valid Date or a delay of 0 ms or more, got -1'],
    [
      'an invalid Date',
      defer(new Date(NaN)),
      'defer() expects a valid Date or a delay of 0 ms or more, got an invalid Date',
    ],
    [
      'an infinite outage delay',
      dependencyDown('db', { retryAfterMs: Infinity }),
      'dependencyDown() expects "retryAfterMs" to be 0 or more, got Infinity',
    ],
    ['a dependency without a name', dependencyDown(''), 'dependencyDown() expects the name of the dependency, got ""'],
    [
      'a misspelt option of an outage',
      dependencyDown('db', { retryAfter: 5 } as never),
      'dependencyDown(): unknown option "retryAfter", did you mean "retryAfterMs"?',
    ],
    [
      'a delay in place of the options of an outage',
      dependencyDown('db', 5 as never),
      'dependencyDown(): "options" must be an object such as { retryAfterMs, reason, scope }, got 5',
    ],
    ['null outage options', dependencyDown('db', null as never), /must be an object such as .*, got null/],
    [
      'a misspelt option of a retry',
      retry('x', { backof: fixedBackoff(5) } as never),
      'retry(): unknown option "backof", did you mean "backoff"?',
    ],
    [
      'a backoff that is a number',
      retry('x', { backoff: 5 as never }),
      'retry() expects a "backoff" function such as fixedBackoff(5), got 5',
    ],
  ])('reports %s', (_, outcome, problem) => {
    expect(outcomeProblem(outcome)).toMatch(problem);
  });
});
