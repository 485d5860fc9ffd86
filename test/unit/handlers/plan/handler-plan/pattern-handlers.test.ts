// Validating and planning pattern handlers, before any subscription opens.
import { describe, expect, it } from 'vitest';
import { ConfigurationError, defineHandler, explain, success, type HandlerOptions } from '../../../../../src/index.js';

const handle = () => success();
const handler = (pattern: RegExp, options: HandlerOptions & { name?: string; subscription?: string } = {}) =>
  defineHandler({ name: 'h', subscription: 's', ...options, source: { pattern }, handle });

function problemsOf(...handlers: Parameters<typeof explain>[0] & readonly unknown[]): readonly string[] {
  try {
    explain(handlers as never);
    return [];
  } catch (error) {
    if (error instanceof ConfigurationError) return error.problems;
    throw error;
  }
}

describe('a handler that subscribes to a topic pattern', () => {
  it('is listed by explain() with its topic pattern and one dead letter topic per matched topic', () => {
    const { handlers } = explain([handler(/orders-.+/)], { namespace: 'acme/prod' });
    expect(handlers.map(({ from, deadLetters }) => [from, deadLetters])).toEqual([
      [['/acme\\/prod\\/orders-.+/'], ['<topic>-s-DLQ']],
    ]);
  });

  it("subscribes in the namespace that its pattern names, not in the runtime's default namespace", () => {
    const { handlers } = explain([handler(/^persistent:\/\/acme\/dev\/orders-.+$/i)], { namespace: 'acme/prod' });
    expect(handlers[0]?.from).toEqual(['/persistent:\\/\\/acme\\/dev\\/orders-.+/i']);
  });

  it.each([
    [
      'a dead letter topic that matches its pattern (G-19)',
      { deadLetterTopic: 'orders-dead' },
      'handler "h": "deadLetterTopic" orders-dead matches the source pattern public/default/orders-.+; choose a topic outside the pattern',
    ],
    [
      'a retry topic that matches its pattern',
      { retryTopic: 'orders-again' },
      'handler "h": "retryTopic" orders-again matches the source pattern public/default/orders-.+; choose a topic outside the pattern',
    ],
    [
      'retryTopic: true',
      { retryTopic: true },
      'handler "h": "retryTopic: true" cannot be used with a pattern; set "retryTopic" to a topic name',
    ],
  ])('is rejected with %s', (_, options, problem) => {
    expect(problemsOf(handler(/orders-.+/, options))).toEqual([problem]);
  });

  it('accepts retry and dead letter topics outside its pattern', () => {
    expect(problemsOf(handler(/orders-.+/, { deadLetterTopic: 'dead', retryTopic: 'again' }))).toEqual([]);
  });

  it('is rejected with a malformed pattern', () => {
    expect(problemsOf(handler(/a\/b/))).toEqual([
      'handler "h": its pattern must be like "orders-.*", "tenant/namespace/orders-.*" or "persistent://tenant/namespace/orders-.*", got "/a\\\\/b/"',
    ]);
  });

  it('cannot share a subscription with another handler on a matching topic', () => {
    const named = defineHandler({ name: 'other', source: 'orders-eu', subscription: 's', handle });
    const elsewhere = defineHandler({ name: 'elsewhere', source: 'orders-us', subscription: 'own', handle });
    expect(problemsOf(handler(/orders-.+/), named, elsewhere, handler(/orders-.+/, { name: 'again' }))).toEqual([
      'handlers "other" and "h" both use subscription "s" on persistent://public/default/orders-eu; to divide its messages by type, make them routes of one handler with "when", or give one another subscription name if both need every message',
      'handlers "h" and "again" both use subscription "s" on pattern /public\\/default\\/orders-.+/; to divide its messages by type, make them routes of one handler with "when", or give one another subscription name if both need every message',
      'handlers "other" and "again" both use subscription "s" on persistent://public/default/orders-eu; to divide its messages by type, make them routes of one handler with "when", or give one another subscription name if both need every message',
    ]);
  });
});
