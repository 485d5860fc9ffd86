// A recorded outcome survives a round trip through JSON.
import { poison, skip, success, type OutgoingMessage, type RecordedOutcome } from 'pulsework';
import { describe, expect, it } from 'vitest';
import { formatCauseChain } from '../../../../src/core/outcome/failure-report.js';
import { isTopic } from '../../../../src/core/message/topic.js';
import { outcomeProblem } from '../../../../src/core/outcome/outcome.js';
import {
  PreEncodedMessage,
  fromRecordedOutcome,
  toRecordedOutcome,
  type FinalOutcome,
} from '../../../../src/core/formats/recorded-outcome.js';

function throughJson(outcome: FinalOutcome, messages: readonly PreEncodedMessage[] = []): FinalOutcome {
  return fromRecordedOutcome(JSON.parse(JSON.stringify(toRecordedOutcome(outcome, messages))) as RecordedOutcome);
}

function prepared(outcome: FinalOutcome): readonly PreEncodedMessage[] {
  const { messages } = outcome as { messages: readonly OutgoingMessage[] };
  return messages.map((each) => (each instanceof PreEncodedMessage ? each : expect.unreachable('not encoded')));
}

describe('a handler outcome stored for deduplication', () => {
  it('restores each outgoing message byte for byte', () => {
    const properties = Object.assign(Object.create(null) as Record<string, string>, { a: 'b' });
    Object.defineProperty(properties, '__proto__', { value: 'a property', enumerable: true });
    const message = {
      payload: new Uint8Array([0, 1, 254, 255]),
      key: new Uint8Array([255, 0]),
      orderingKey: new Uint8Array([7]),
      properties,
      eventTimeMs: 1_700_000_000_000,
      deliverAtMs: 1_800_000_000_000,
    };
    const restored = prepared(throughJson(success(), [new PreEncodedMessage('persistent://a/b/c', message)]));

    expect(restored.map((each) => each.message)).toEqual([message]);
    expect(Object.keys(restored[0]?.message.properties ?? {})).toEqual(['a', '__proto__']);
    expect(restored[0]?.topic.name).toBe('persistent://a/b/c');
  });

  it.each([
    ['no key', { payload: new Uint8Array(), properties: {} }],
    ['a string key', { payload: new Uint8Array([1]), properties: {}, key: 'customer' }],
    ['no payload', { payload: null, properties: {} }],
  ])('restores a message with %s', (_title, message) => {
    const [restored] = prepared(throughJson(success(), [new PreEncodedMessage('persistent://a/b/c', message)]));

    expect(restored?.message).toEqual({
      key: undefined,
      orderingKey: undefined,
      eventTimeMs: undefined,
      deliverAtMs: undefined,
      ...message,
    });
  });

  it('is restored as a valid outcome with valid topics', () => {
    const outcome = throughJson(success(), [
      new PreEncodedMessage('persistent://a/b/c', { payload: null, properties: {} }),
    ]);

    expect(outcomeProblem(outcome)).toBeUndefined();
    expect(prepared(outcome).every(({ topic }) => isTopic(topic))).toBe(true);
  });

  it('restores the reason of a skip outcome after a JSON round trip', () => {
    expect(throughJson(skip('not for us'))).toEqual(skip('not for us'));
  });

  it('restores the cause, reason and error of a poison outcome after a JSON round trip', () => {
    class CardDeclined extends Error {}
    const error = new CardDeclined('declined', { cause: new TypeError('no limit', { cause: 'a text' }) });
    const outcome = throughJson(poison(error));

    expect(outcome).toMatchObject({ kind: 'poison', cause: 'poison', failure: { reason: 'declined: no limit' } });
    const { failure } = outcome as { failure: { error: Error } };
    expect([failure.error.name, failure.error.message, failure.error.stack]).toEqual([
      'CardDeclined',
      'declined',
      error.stack,
    ]);
    expect(formatCauseChain(failure.error)).toBe('TypeError: no limit <- Error: "a text"');
  });

  it('truncates a circular cause chain and a very long stack', () => {
    const error = new Error('round');
    error.cause = error;
    error.stack = 'x'.repeat(100_000);

    expect(JSON.stringify(toRecordedOutcome(poison(error), [])).length).toBeLessThan(10_000);
  });

  it('from a newer format version is rejected with STORE_FORMAT_UNKNOWN, and the error names that version', () => {
    expect(() => fromRecordedOutcome({ version: 3, kind: 'success', messages: [] } as never)).toThrow(
      expect.objectContaining({
        code: 'STORE_FORMAT_UNKNOWN',
        message: expect.stringContaining('version 3') as string,
      }) as Error,
    );
  });

  it('of an unknown kind is rejected', () => {
    expect(() => fromRecordedOutcome({ version: 1, kind: 'retry' } as never)).toThrow(
      expect.objectContaining({ code: 'STORE_FORMAT_UNKNOWN' }) as Error,
    );
  });
});
