import { describe, expect, it } from 'vitest';
import type { ReceivedMessage } from '../../../../src/core/message/message.js';
import { readRetryLetter, buildRetryLetterMessage } from '../../../../src/core/outcome/retry-letter.js';

const FIRST = Date.UTC(2026, 0, 1);

function received(properties: Record<string, string>, more: Partial<ReceivedMessage> = {}): ReceivedMessage {
  const id = {
    ledgerId: 7,
    entryId: 3,
    partition: 2,
    batchIndex: -1,
    batchSize: 0,
    topic: 'persistent://a/b/orders-partition-2',
  };
  const rest = { publishTimeMs: 6, redeliveryCount: 0, connection: 1 };
  return {
    id,
    payload: Uint8Array.of(1, 2),
    key: 'k',
    orderingKey: Uint8Array.of(9),
    eventTimeMs: 5,
    ...rest,
    properties,
    ...more,
  };
}

const facts = { failedAttemptCount: 2, delayMs: 900_000, now: FIRST + 1_000, firstFailureMs: FIRST };

/** The letter as it comes back from the retry letter topic. */
function comesBack(sent: ReturnType<typeof buildRetryLetterMessage>): ReceivedMessage {
  const id = {
    ledgerId: 8,
    entryId: 0,
    partition: -1,
    batchIndex: -1,
    batchSize: 0,
    topic: 'persistent://a/b/orders-s-RETRY',
  };
  return received({ ...sent.properties }, { ...sent, id, properties: sent.properties });
}

describe('a retry topic message', () => {
  it('records its delay and due time in whole milliseconds', () => {
    const sent = buildRetryLetterMessage(received({}), undefined, { ...facts, delayMs: 999.5 });

    expect(sent.properties['DELAY_TIME']).toBe('1000');
    expect(readRetryLetter(comesBack(sent)).letter.dueMs).toBe(facts.now + 1_000);
  });

  it("has the original message's payload, key, ordering key and event time, plus a deliverAtMs", () => {
    expect(buildRetryLetterMessage(received({}), undefined, facts)).toMatchObject({
      payload: Uint8Array.of(1, 2),
      key: 'k',
      orderingKey: Uint8Array.of(9),
      eventTimeMs: 5,
      deliverAtMs: FIRST + 901_000,
    });
  });

  // D-21: RECONSUMETIMES counts the letters, DELAY_TIME is in milliseconds; D-13: REAL_TOPIC has no partition.
  it("D-21: has the Java client's properties and the Pulsework ones", () => {
    expect({ ...buildRetryLetterMessage(received({ tenant: 'acme' }), undefined, facts).properties }).toEqual({
      tenant: 'acme',
      REAL_TOPIC: 'persistent://a/b/orders',
      ORIGIN_MESSAGE_ID: '7:3:2',
      RECONSUMETIMES: '1',
      DELAY_TIME: '900000',
      'pulsework-attempt': '2',
      'pulsework-publish-time': '6',
      'pulsework-republished': '1',
      'pulsework-not-before': String(FIRST + 901_000),
      'pulsework-first-failure-time': '2026-01-01T00:00:00.000Z',
    });
  });

  it("is parsed back into the original message's properties, origin, attempt count and due time", () => {
    const original = { tenant: 'acme', length: '3', REAL_TOPIC: 'persistent://x/y/z', RECONSUMETIMES: 'mine' };
    const back = comesBack(buildRetryLetterMessage(received(original), undefined, facts));

    const { letter, properties } = readRetryLetter(back);

    expect({ ...properties }).toEqual(original);
    expect(letter).toEqual({
      originId: '7:3:2',
      publishTimeMs: 6,
      originTopic: 'persistent://a/b/orders',
      attempts: 2,
      republished: 1,
      dueMs: FIRST + 901_000,
      firstFailureMs: FIRST,
    });
  });

  it('preserves ORIGIN_MESSAGE_ID and increments RECONSUMETIMES when it is retried again', () => {
    const first = readRetryLetter(comesBack(buildRetryLetterMessage(received({ a: 'b' }), undefined, facts)));
    const copy = received({ ...first.properties }, { properties: first.properties });
    const second = buildRetryLetterMessage(copy, first.letter, { ...facts, failedAttemptCount: 3 });

    expect(second.properties).toMatchObject({
      ORIGIN_MESSAGE_ID: '7:3:2',
      RECONSUMETIMES: '2',
      'pulsework-attempt': '3',
      a: 'b',
    });
    expect({ ...readRetryLetter(comesBack(second)).properties }).toEqual({ a: 'b' });
  });

  it('written by Java is read with the attempts from RECONSUMETIMES', () => {
    const javas = {
      REAL_TOPIC: 'persistent://a/b/orders-partition-1',
      ORIGIN_MESSAGE_ID: '4:5:1',
      ORIGIN_MESSAGE_IDY_TIME: '4:5:1',
      REAL_SUBSCRIPTION: 's',
      RECONSUMETIMES: '3',
      DELAY_TIME: '10',
      mine: 'yes',
    };

    const { letter, properties } = readRetryLetter(received(javas));

    expect(letter).toMatchObject({ originId: '4:5:1', originTopic: 'persistent://a/b/orders', attempts: 3, dueMs: 0 });
    expect({ ...properties }).toEqual({ mine: 'yes' });
  });

  it('that the Java client retried again counts those retries as attempts', () => {
    const both = { RECONSUMETIMES: '5', 'pulsework-attempt': '2', 'pulsework-republished': '4' };
    expect(readRetryLetter(received(both)).letter.attempts).toBe(3);
  });

  it('has an unchanged attempt count after it is republished without a new attempt', () => {
    const once = readRetryLetter(comesBack(buildRetryLetterMessage(received({}), undefined, facts))).letter;
    const twice = readRetryLetter(comesBack(buildRetryLetterMessage(received({}), once, facts))).letter;

    expect([once.attempts, twice.attempts, twice.republished]).toEqual([2, 2, 2]);
  });

  it.each(['-1', '1e9', 'many', '', '9'.repeat(40), '1.5'])(
    'with the invalid count %j is read as having no attempts',
    (text) => {
      const odd = { RECONSUMETIMES: text, 'pulsework-attempt': text, 'pulsework-not-before': text };
      expect(readRetryLetter(received(odd)).letter).toMatchObject({ attempts: 0, dueMs: 0 });
    },
  );
});
