// The limits of an event are exact, although an ordinary event is not serialised to check them.
import { afterEach, expect, it, vi } from 'vitest';
import { describeLimitViolation, jsonBytesOf } from '../../../../src/workflow/events/event-limits.js';
import { jsonBytesAtMost } from '../../../../src/workflow/events/json-size-bound.js';

const MAX_BYTES = 16 * 2 ** 20;

const signalWith = (payload: unknown) => ({ v: 1, id: 'A-1', kind: 'signal', eventId: 'e', payload }) as const;

function nested(levels: number): unknown {
  return levels === 0 ? 1 : [nested(levels - 1)];
}

afterEach(() => vi.restoreAllMocks());

it.each([
  { name: 'control characters', value: '\0'.repeat(100) },
  { name: 'lone surrogates', value: '\ud800'.repeat(100) },
  { name: 'escaped field names', value: { ['\0'.repeat(100)]: -1.2345678901234567e-6 } },
  { name: 'long numbers', value: Array.from({ length: 100 }, () => -1.2345678901234567e-6) },
  { name: 'holes', value: new Array<unknown>(100) },
  { name: 'empty containers', value: Array.from({ length: 100 }, () => ({ '': [] })) },
  { name: 'a value with toJSON', value: { toJSON: () => 'x'.repeat(1_000) } },
  { name: 'a boxed string', value: Object('x'.repeat(1_000)) as unknown },
])('the bound is at least the size of $name', ({ value }) => {
  expect(jsonBytesAtMost(value, 10, Infinity)).toBeGreaterThanOrEqual(jsonBytesOf(value));
});

it('an event of 100 KB is not serialised', () => {
  const event = signalWith(Array.from({ length: 1_000 }, (_, n) => ({ n, name: 'x'.repeat(100) })));
  const stringify = vi.spyOn(JSON, 'stringify');

  const problem = describeLimitViolation(event);

  expect(stringify).not.toHaveBeenCalled();
  expect(problem).toBeUndefined();
});

it('an event may have exactly 16 MiB', () => {
  const room = MAX_BYTES - jsonBytesOf(signalWith(''));

  expect(describeLimitViolation(signalWith('x'.repeat(room)))).toBeUndefined();
  expect(describeLimitViolation(signalWith('x'.repeat(room + 1)))).toContain(`has ${MAX_BYTES + 1} bytes`);
});

it('an event may be nested exactly 512 levels deep', () => {
  expect(describeLimitViolation(signalWith(nested(511)))).toBeUndefined();
  expect(describeLimitViolation(signalWith(nested(512)))).toContain('more than 512 levels deep');
});
