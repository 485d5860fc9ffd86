import { describe, expect, it } from 'vitest';
import { ConfigurationError } from '../../../../src/core/base/errors.js';
import {
  defer,
  dependencyDown,
  failureOf,
  fatal,
  isOutcome,
  on,
  poison,
  publishRejectedOutcome,
  retry,
  retryAfter,
  skip,
  success,
  undecodableOutcome,
  type Outcome,
} from '../../../../src/core/outcome/outcome.js';
import { topic } from '../../../../src/core/message/topic.js';
import { hostileError } from '../hostile-errors.js';

const every: readonly (readonly [string, Outcome])[] = [
  ['success', success()],
  ['skip', skip('not mine')],
  ['retry', retry()],
  ['retry-after', retryAfter(5)],
  ['defer', defer(5)],
  ['poison', poison('bad')],
  ['dependency-down', dependencyDown('db')],
  ['fatal', fatal('stop')],
];

describe('isOutcome', () => {
  it.each(every)('accepts a %s outcome', (kind, outcome) => {
    expect([isOutcome(outcome), outcome.kind]).toEqual([true, kind]);
  });

  it.each([
    ['a lookalike object', { kind: 'success', messages: [] }],
    ['a copy without symbols', JSON.parse(JSON.stringify(success())) as unknown],
    ['undefined', undefined],
    ['null', null],
    ['true', true],
    ['the name of a kind', 'success'],
    ['an outcome factory', success],
    ['a promise of an outcome', Promise.resolve(success())],
    ['an array of outcomes', [success()]],
    ['a brand that is not true', { [Symbol.for('pulsework.outcome')]: 1, kind: 'success' }],
    ['a brand of another symbol', { [Symbol('pulsework.outcome')]: true, kind: 'success' }],
  ])('rejects %s', (_, value) => {
    expect(isOutcome(value)).toBe(false);
  });

  it('accepts outcomes from another copy of this package', () => {
    expect(isOutcome({ [Symbol.for('pulsework.outcome')]: true, kind: 'success', messages: [] })).toBe(true);
  });
});

describe('among the handler outcome constructors', () => {
  const receipts = topic('receipts');

  it('success() holds its outgoing messages in argument order', () => {
    const messages = [receipts.message({ n: 1 }), receipts.message({ n: 2 })];
    expect(success(...messages).messages).toEqual(messages);
  });

  it('retry() holds redeliveries-exhausted as the cause to report if the message is dead-lettered', () => {
    expect(retry('busy')).toMatchObject({ failure: { reason: 'busy' }, cause: 'redeliveries-exhausted' });
  });

  it.each([
    ['retry', retry(), 'retry requested'],
    ['retryAfter', retryAfter(1), 'retry requested'],
    ['defer', defer(1), 'deferred'],
    ['dependencyDown', dependencyDown('db'), 'db is down'],
  ])('%s has a default reason', (_, outcome, reason) => {
    expect(outcome.failure).toEqual({ reason });
  });

  it('retryAfter() holds the given delay and reason', () => {
    expect(retryAfter(1_500, 'busy')).toMatchObject({ delayMs: 1_500, failure: { reason: 'busy' } });
  });

  it('defer() holds the given delay or Date in `until`', () => {
    const until = new Date(5);
    expect([defer(7).until, defer(until).until]).toEqual([7, until]);
  });

  it('dependencyDown() holds the given dependency name, retryAfterMs and reason', () => {
    const outcome = dependencyDown('db', { retryAfterMs: 50, reason: 'refused' });
    expect(outcome).toMatchObject({ dependency: 'db', retryAfterMs: 50, failure: { reason: 'refused' } });
  });

  it('undecodableOutcome() returns a poison outcome with the cause "undecodable"', () => {
    expect(undecodableOutcome(new Error('bad json'))).toMatchObject({ kind: 'poison', cause: 'undecodable' });
  });

  it('publishRejectedOutcome() returns a retry outcome with the cause "publish-refused"', () => {
    expect(publishRejectedOutcome(new Error('too large'))).toMatchObject({ kind: 'retry', cause: 'publish-refused' });
  });
});

describe('building a failure from a thrown value (failureOf)', () => {
  it('uses a string as the reason', () => {
    expect(failureOf('no stock')).toEqual({ reason: 'no stock' });
  });

  it('includes the given Error, with its message as the reason', () => {
    const error = new RangeError('too far');
    expect(failureOf(error)).toEqual({ reason: 'too far', error });
  });

  it('names an error without a message by its class', () => {
    expect(failureOf(new RangeError()).reason).toBe('RangeError');
  });

  it('uses "Error" as the reason for an error whose property getters throw', () => {
    const error = hostileError();
    expect(failureOf(error)).toEqual({ reason: 'Error', error });
  });

  it('uses "Error" as the reason for an error whose message is not a string', () => {
    const error = Object.assign(new Error(), { message: { code: 5 } });
    expect(failureOf(error as never).reason).toBe('Error');
  });

  it.each([undefined, null, ''])('reports "no reason given" for %j', (reason) => {
    expect(failureOf(reason as never)).toEqual({ reason: 'no reason given' });
    for (const outcome of [poison, skip, fatal].map((make) => make(reason as never))) {
      expect(outcome.failure).toEqual({ reason: 'no reason given' });
    }
  });

  it.each([5, { message: 'like an error' }])(
    'gives the reason "a value that is not an Error was thrown" for %j',
    (reason) => {
      expect(failureOf(reason as never).reason).toMatch(/^a value that is not an Error was thrown: /);
    },
  );
});

it('on() returns an error rule with the given error class and outcome', () => {
  const rule = on(RangeError, poison);
  expect([rule.errorClass, rule.outcome]).toEqual([RangeError, poison]);
});

it.each([
  [
    [poison, Error],
    [
      'on(): the first argument must be an error class, got function poison',
      'on(): the second argument must be a function that maps the error to an outcome, such as poison, got function Error',
    ],
  ],
  [
    [Error, 'poison'],
    ['on(): the second argument must be a function that maps the error to an outcome, such as poison, got "poison"'],
  ],
  [['CardDeclined', poison], ['on(): the first argument must be an error class, got "CardDeclined"']],
  [[Date, poison], ['on(): the first argument must be an error class, got function Date']],
])('on() rejects the arguments %o immediately', (args, problems) => {
  const call = on as (...given: readonly unknown[]) => unknown;
  expect(() => call(...args)).toThrow(new ConfigurationError(problems));
});
