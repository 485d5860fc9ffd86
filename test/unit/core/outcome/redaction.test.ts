import { describe, expect, it } from 'vitest';
import { OptionChecker } from '../../../../src/core/base/options.js';
import { checkRedact, combineRedact, redactText, type Redact } from '../../../../src/core/outcome/redaction.js';

const TEXT = 'card 4111111111111111, then card 4222222222222222';

describe('redactText', () => {
  it('returns the text unchanged without a rule', () => {
    expect(redactText(TEXT, undefined)).toBe(TEXT);
  });

  it.each([
    ['without flags', /\d{16}/],
    ['with g', /\d{16}/g],
    ['that is sticky', /\d{16}/y],
    ['that is sticky with g', /\d{16}/gy],
  ])('replaces every match of a pattern %s', (_, pattern) => {
    expect(redactText(TEXT, [pattern])).toBe('card [redacted], then card [redacted]');
  });

  it('replaces every match again when a pattern is used again', () => {
    const redact = [/\d{16}/g];
    redactText(TEXT, redact);
    expect(redactText(TEXT, redact)).toBe('card [redacted], then card [redacted]');
  });

  it("honours a pattern's flags, such as case-insensitive matching", () => {
    expect(redactText('Secret SECRET', [/secret/i])).toBe('[redacted] [redacted]');
  });

  it('applies patterns one after the other', () => {
    expect(redactText('a b', [/a/, /b/])).toBe('[redacted] [redacted]');
  });

  it('uses a function as the redaction rule', () => {
    expect(redactText('token abc', (text) => text.replace('abc', '***'))).toBe('token ***');
  });

  it('hides the whole text when the function throws', () => {
    const redact: Redact = () => {
      throw new Error(TEXT);
    };
    expect(redactText(TEXT, redact)).toBe('[redaction failed]');
  });

  it('hides the whole text when the function returns no string', () => {
    expect(redactText(TEXT, (() => undefined) as never)).toBe('[redaction failed]');
  });
});

describe('validation of the redact option (checkRedact)', () => {
  it.each([undefined, [], [/a/], (text: string) => text])('accepts %s', (redact) => {
    const check = new OptionChecker();
    checkRedact(redact, check);
    expect(check.problems).toEqual([]);
  });

  it.each([['a'], [['a']], [/a/], [{}], [null]])('rejects %s', (redact) => {
    const check = new OptionChecker();
    checkRedact(redact, check);
    expect(check.problems[0]).toMatch(/^"redact" must be an array of regular expressions or a function, got /);
  });
});

it.each([
  { rules: 'separate rules', redact: () => combineRedact([[/\d{10}/], [/\d{16}/]]) },
  { rules: 'a rule that repeats another', redact: () => combineRedact([[/\d{16}/], [/\d{10}/, /\d{16}/]]) },
  { rules: 'a combined rule', redact: () => combineRedact([combineRedact([[/\d{10}/], [/x/]]), [/\d{16}/]]) },
])('a short pattern leaves no part of a longer match with $rules', ({ redact }) => {
  expect(redactText('card 4111111111987654.', redact())).toBe('card [redacted].');
});
