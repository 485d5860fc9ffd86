// Which `redact` option applies to a line of a shared part, and what the application's logger then receives.
import { inspect } from 'node:util';
import { expect, it } from 'vitest';
import { PulseworkError } from '../../../src/core/base/errors.js';
import type { LogFields, Logger } from '../../../src/ports/logger.js';
import { RedactRules } from '../../../src/reporting/redact-rules.js';
import { withOwnRedaction, withSharedRedaction } from '../../../src/reporting/redacting-logger.js';

function createRules(): RedactRules {
  const rules = new RedactRules();
  rules.addHandlers([
    { name: 'bill', redact: [/card-\d+/] },
    { name: 'mail', redact: [/\w+@\w+/] },
    { name: 'login', redact: [/"password":"\w+"/] },
    { name: 'fields', redact: [] },
    { name: 'plain' },
  ]);
  rules.addWorkflows([/pin-\d+/]);
  return rules;
}

/** The fields that the application's logger receives. */
function write(fields: LogFields, wrap = (logger: Logger) => withSharedRedaction(logger, createRules())): LogFields {
  const lines: (LogFields | undefined)[] = [];
  const keep = (_: string, given?: LogFields): void => void lines.push(given);
  wrap({ debug: keep, info: keep, warn: keep, error: keep }).error('failed', fields);
  return lines[0] ?? {};
}

it.each([
  { subject: { handler: 'bill' }, shown: '[redacted] a@b pin-2' },
  { subject: { handler: 'plain' }, shown: 'card-1 a@b pin-2' },
  { subject: { workflow: 'order' }, shown: 'card-1 a@b [redacted]' },
  { subject: { kind: 'workflow' }, shown: 'card-1 a@b [redacted]' },
  { subject: { handler: 'unknown' }, shown: '[redacted] [redacted] [redacted]' },
  { subject: { plugin: 'audit' }, shown: '[redacted] [redacted] [redacted]' },
])('a line about $subject shows "$shown"', ({ subject, shown }) => {
  const text = 'card-1 a@b pin-2';

  expect(write({ ...subject, error: new Error(text) })['error']).toMatchObject({ message: shown });
  expect(write({ ...subject, error: text, reason: text, problem: text })).toEqual({
    ...subject,
    error: shown,
    reason: shown,
    problem: shown,
  });
});

class SerializedError extends Error {
  readonly #card = 'card-1';

  toJSON(): object {
    return { card: this.#card };
  }
}

it.each<[string, Error]>([
  ['a field', Object.assign(new Error('rejected'), { detail: 'card-1' })],
  ['an object in a field', Object.assign(new Error('rejected'), { response: { body: 'card-1' } })],
  ['the name of a nested field', Object.assign(new Error('rejected'), { limits: { 'card-1': 5 } })],
  ['a Map in a field', Object.assign(new Error('rejected'), { cards: new Map([['first', 'card-1']]) })],
  ['its code', Object.assign(new Error('rejected'), { code: 'card-1' })],
  ['a field of its cause', new Error('rejected', { cause: Object.assign(new Error('why'), { detail: 'card-1' }) })],
  ['a cause that is no error', new Error('rejected', { cause: { a: { b: { c: 'card-1' } } } })],
  ['the cause of a member', new AggregateError([new Error('one', { cause: new Error('card-1') })], 'rejected')],
])('the logger receives an Error without the secret in %s', (_, error) => {
  const shown = write({ error })['error'];

  expect(shown).toBeInstanceOf(Error);
  expect(shown).toMatchObject({ message: expect.stringContaining('rejected') });
  expect(inspect(shown, { depth: null })).not.toContain('card-1');
});

it('the logger receives the error itself if it has nothing to hide', () => {
  const cause = Object.assign(new Error('connect ECONNREFUSED'), { code: 'ECONNREFUSED', port: 6650 });
  const error = new PulseworkError('CONNECTION_LOST', 'the connection failed', { cause });
  const hookError = new RangeError('the queue is full');

  expect(write({ error })['error']).toBe(error);
  expect(write({ handler: 'bill', error: hookError })['error']).toBe(hookError);
});

it('the logger receives the error itself if the data in its fields has nothing to hide', () => {
  const context = { tenant: 'acme', ids: [1, 2], since: new Date(0), parent: null };
  const error = Object.assign(new RangeError('the queue is full', { cause: { status: 429 } }), { context });

  expect(write({ plugin: 'audit', error })['error']).toBe(error);
});

it.each([{ plugin: 'audit' }, { handler: 'bill' }])('a JSON logger prints no secret in a line about %o', (subject) => {
  expect(JSON.stringify(write({ ...subject, error: new SerializedError('rejected') }))).not.toContain('card-1');
});

it('a pattern for JSON applies to an object in a field', () => {
  const error = Object.assign(new Error('rejected'), { user: { password: 'secret' } });

  expect(JSON.stringify(write({ error }))).not.toContain('secret');
});

it('the logger receives a copy of an error whose data is circular or too large to search', () => {
  const circular: Record<string, unknown> = {};
  circular['self'] = circular;

  for (const data of [circular, Array.from({ length: 5_000 }, (_, index) => index)]) {
    expect(write({ error: Object.assign(new Error('rejected'), { data }) })['error']).not.toHaveProperty('data');
  }
});

it("an empty list keeps an error's own fields out of the lines about its handler", () => {
  const error = Object.assign(new Error('duplicate key'), { code: '23505', detail: 'Key (name)=(Ann)' });
  const shown = write({ handler: 'fields', error })['error'];

  expect(shown).toMatchObject({ message: 'duplicate key', code: '23505' });
  expect(shown).not.toHaveProperty('detail');
  expect(write({ handler: 'plain', error })['error']).toBe(error);
});

it('a function that hides all text leaves the code by which the lines of an outage are limited', () => {
  const hide = (): string => '[hidden]';
  const rules = new RedactRules();
  rules.addHandlers([{ name: 'private', redact: hide }]);
  const fields = { error: new PulseworkError('CONNECTION_LOST', 'the connection failed') };
  const expected = { error: { message: '[hidden]', code: 'CONNECTION_LOST' } };

  expect(write(fields, (logger) => withSharedRedaction(logger, rules))).toMatchObject(expected);
  expect(write(fields, (logger) => withOwnRedaction(logger, hide))).toMatchObject(expected);
});

it('a line without error text is not copied', () => {
  const fields = { handler: 'bill', attempt: 1, reason: undefined, error: undefined };

  expect(write(fields)).toBe(fields);
  expect(write(fields, (logger) => withOwnRedaction(logger, [/card-\d+/]))).toBe(fields);
});

it('a getter that throws loses only its own field', () => {
  const fields = {
    get reason(): string {
      throw new Error('broken');
    },
    error: 'card-1',
  };

  expect(write(fields)).toEqual({ reason: '[could not be shown]', error: '[redacted]' });
});
