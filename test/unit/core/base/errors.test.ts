import { describe, expect, it } from 'vitest';
import {
  ConfigurationError,
  PulseworkError,
  TransportError,
  describeValue,
  isPermanentError,
  toError,
} from '../../../../src/core/base/errors.js';

describe('error classes', () => {
  it('expose the code and cause that were passed to the constructor', () => {
    const cause = new Error('deeper');
    const error = new PulseworkError('CALL_TIMED_OUT', 'no answer', { cause });
    expect([error.code, error.cause, error.name]).toEqual(['CALL_TIMED_OUT', cause, 'PulseworkError']);
  });

  it('have no cause property unless one is given', () => {
    expect('cause' in new PulseworkError('CALL_TIMED_OUT', 'no answer')).toBe(false);
  });

  it('ConfigurationError uses a single problem as its message', () => {
    expect(new ConfigurationError(['"a" is wrong']).message).toBe('"a" is wrong');
  });

  it('ConfigurationError lists several problems', () => {
    expect(new ConfigurationError(['a', 'b']).message).toBe('2 configuration problems:\n- a\n- b');
  });
});

describe('isPermanentError', () => {
  it.each([
    [
      'a non-retriable transport error as permanent',
      new TransportError('MESSAGE_TOO_LARGE', '', { retriable: false }),
      true,
    ],
    ['a retriable transport error as transient', new TransportError('CONNECTION_LOST', '', { retriable: true }), false],
    ['a rejected publish as permanent', new PulseworkError('PUBLISH_REFUSED', ''), true],
    ['a configuration error as permanent', new ConfigurationError(['x']), true],
    ['a timeout as transient', new PulseworkError('CALL_TIMED_OUT', ''), false],
    ['a plain Error as transient', new Error(), false],
    ['undefined as transient', undefined, false],
  ])('classifies %s (case %#)', (_, error, refused) => {
    expect(isPermanentError(error)).toBe(refused);
  });
});

describe('toError', () => {
  it('returns an Error unchanged', () => {
    const error = new RangeError('x');
    expect(toError(error)).toBe(error);
  });

  it('wraps any other value as the cause', () => {
    const error = toError({ code: 5 });
    expect([error.message, error.cause]).toEqual(['a value that is not an Error was thrown: an object', { code: 5 }]);
  });
});

describe('describeValue', () => {
  it.each([
    ['text', '"text"'],
    [5, '5'],
    [NaN, 'NaN'],
    [10n, '10'],
    [undefined, 'undefined'],
    [null, 'null'],
    [Symbol('s'), 'Symbol(s)'],
    [[1, 2], 'an array of 2'],
    [{}, 'an object'],
    [Object.create(null), 'an object'],
    [new Map(), 'an instance of Map'],
    [describeValue, 'function describeValue'],
    [
      (
        () => () =>
          1
      )(),
      'a function',
    ],
  ])('shows %s as %s', (value, text) => {
    expect(describeValue(value)).toBe(text);
  });

  it('returns at most 80 characters', () => {
    expect(describeValue('x'.repeat(1_000))).toHaveLength(80);
  });

  it('returns a placeholder for a value that throws on every property access', () => {
    const hostile = new Proxy({}, { get: () => { throw new Error('hands off'); } }); // prettier-ignore
    expect(describeValue(hostile)).toBe('a value that cannot be shown');
  });
});
