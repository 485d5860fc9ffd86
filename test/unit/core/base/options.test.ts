import { describe, expect, it } from 'vitest';
import { ConfigurationError } from '../../../../src/core/base/errors.js';
import { MAX_DURATION_MS, OptionChecker, days, hours, minutes, seconds } from '../../../../src/core/base/options.js';

const KNOWN = ['concurrency', 'redelivery', 'timeoutMs', 'type'];

function problemsOf(run: (check: OptionChecker) => void, subject?: string): readonly string[] {
  const check = new OptionChecker(subject);
  run(check);
  return check.problems;
}

describe('unknown option names', () => {
  it.each([
    ['conccurency', 'concurrency'],
    ['Concurrency', 'concurrency'],
    ['redelivry', 'redelivery'],
    ['timeout', 'timeoutMs'],
    ['tpye', 'type'],
  ])('such as %s are reported with the suggestion %s', (key, near) => {
    const problems = problemsOf((check) => check.unknownOptions({ [key]: 1 }, KNOWN));
    expect(problems).toEqual([`unknown option "${key}", did you mean "${near}"?`]);
  });

  it('are reported with the list of known options when no known name is similar', () => {
    const problems = problemsOf((check) => check.unknownOptions({ colour: 1 }, KNOWN));
    expect(problems).toEqual([`unknown option "colour", known options are ${KNOWN.join(', ')}`]);
  });

  it.each(['__proto__', 'constructor', 'length'])('named %s are reported like any other', (key) => {
    const options = JSON.parse(`{"${key}":1}`) as object;
    expect(problemsOf((check) => check.unknownOptions(options, KNOWN))[0]).toContain(`unknown option "${key}"`);
  });

  it("get suggestions from the caller's full list of option names, not only from the checked ones", () => {
    const named = ['handle', ...KNOWN];
    expect(problemsOf((check) => check.unknownOptions({ handler: 1, colour: 1 }, KNOWN, '', named))).toEqual([
      'unknown option "handler", did you mean "handle"?',
      `unknown option "colour", known options are ${named.join(', ')}`,
    ]);
  });

  it('are not reported when every option name is known', () => {
    expect(problemsOf((check) => check.unknownOptions({ type: 1, timeoutMs: undefined }, KNOWN))).toEqual([]);
  });
});

describe('option value checks', () => {
  const accepts: readonly (readonly [string, unknown, (check: OptionChecker, value: unknown) => void])[] = [
    ['positiveInteger', 1, (check, value) => check.positiveInteger('n', value)],
    ['positiveInteger', Number.MAX_SAFE_INTEGER, (check, value) => check.positiveInteger('n', value)],
    ['durationMs', 0, (check, value) => check.durationMs('n', value)],
    ['durationMs', 0.5, (check, value) => check.durationMs('n', value)],
    ['durationMs', MAX_DURATION_MS, (check, value) => check.durationMs('n', value)],
    ['infinite durationMs', Infinity, (check, value) => check.durationMs('n', value, { infinite: true })],
    ['oneOf', 'a', (check, value) => check.oneOf('n', value, ['a', 'b'])],
    ['nonEmptyString', 'a', (check, value) => check.nonEmptyString('n', value)],
    ['function', () => 1, (check, value) => check.function('n', value)],
    ['boolean', false, (check, value) => check.boolean('n', value)],
  ];
  it.each(accepts)('%s accepts %s', (_, value, run) => {
    expect(problemsOf((check) => run(check, value))).toEqual([]);
  });

  it.each(accepts)('%s treats undefined as absent', (_, __, run) => {
    expect(problemsOf((check) => run(check, undefined))).toEqual([]);
  });

  it.each([0, -1, 1.5, NaN, Infinity, '5', null, 2 ** 53])('positiveInteger rejects %s', (value) => {
    const [problem] = problemsOf((check) => check.positiveInteger('concurrency', value));
    expect(problem).toMatch(/^"concurrency" must be a positive integer, got /);
  });

  it.each([-1, NaN, Infinity, '5', null, MAX_DURATION_MS + 1])('durationMs rejects %s', (value) => {
    const [problem] = problemsOf((check) => check.durationMs('timeoutMs', value));
    expect(problem).toMatch(/^"timeoutMs" must be a duration of 0 ms or more \(in milliseconds\), got /);
  });

  it('durationMs enforces its minimum', () => {
    const [problem] = problemsOf((check) => check.durationMs('timeoutMs', 0, { minMs: 1 }));
    expect(problem).toBe('"timeoutMs" must be a duration of at least 1 ms (in milliseconds), got 0');
  });

  it.each([
    ['oneOf', '"type" must be one of a, b, got "c"', (check: OptionChecker) => check.oneOf('type', 'c', ['a', 'b'])],
    [
      'nonEmptyString',
      '"x" must be a non-empty string, got " "',
      (check: OptionChecker) => check.nonEmptyString('x', ' '),
    ],
    [
      'function with a hint',
      '"x" must be a function such as f(5), got 5',
      (check: OptionChecker) => check.function('x', 5, 'f(5)'),
    ],
    ['function', '"x" must be a function, got an array of 1', (check: OptionChecker) => check.function('x', [1])],
    ['boolean', '"x" must be true or false, got "yes"', (check: OptionChecker) => check.boolean('x', 'yes')],
  ])('the %s check rejects an invalid value with the message: %s', (_, problem, run) => {
    expect(problemsOf(run)).toEqual([problem]);
  });

  it.each([undefined, null, 5, 'a', []])('an options object cannot be %j', (value) => {
    const [problem] = problemsOf((check) => void check.object('redelivery', value));
    expect(problem).toMatch(/^"redelivery" must be an object, got /);
  });
});

describe('required option fields', () => {
  const fields = { path: 'the path of a file', ttlMs: 'a duration' };

  it('are reported as missing when absent or undefined', () => {
    expect(problemsOf((check) => check.required({ path: undefined }, fields, 'store.'))).toEqual([
      '"store.path" is missing; it must be the path of a file',
      '"store.ttlMs" is missing; it must be a duration',
    ]);
  });

  it('count as present with any other value, even null', () => {
    expect(problemsOf((check) => check.required({ path: null, ttlMs: 0 }, fields))).toEqual([]);
  });
});

describe('OptionChecker', () => {
  it('throws all problems together, each naming its subject', () => {
    const check = new OptionChecker('handler "Billing.charge"');
    check.positiveInteger('concurrency', -1);
    check.unknownOptions({ conccurency: 1 }, KNOWN);
    expect(() => check.throwIfAny()).toThrow(
      new ConfigurationError([
        'handler "Billing.charge": "concurrency" must be a positive integer, got -1',
        'handler "Billing.charge": unknown option "conccurency", did you mean "concurrency"?',
      ]),
    );
  });

  it('does not throw when there are no problems', () => {
    expect(() => new OptionChecker().throwIfAny()).not.toThrow();
  });
});

it('the duration helpers return milliseconds', () => {
  expect([seconds(2), minutes(2), hours(2), days(2)]).toEqual([2_000, 120_000, 7_200_000, 172_800_000]);
});
