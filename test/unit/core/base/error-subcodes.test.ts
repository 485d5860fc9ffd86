import { expect, it } from 'vitest';
import { subcodeOf } from '../../../../src/core/base/error-subcodes.js';
import { PulseworkError, copyErrorAsNotSent } from '../../../../src/core/base/errors.js';
import { concernsOneTopic } from '../../../../src/handlers/base/publish-failure.js';
import { toPublishError, toTransportError } from '../../../../src/pulsar/official/official-errors.js';
import { SERVER_ERROR_NUMBERS, serverError } from '../../../../src/pulsar/client/network/server-errors.js';

const { notAllowed, quotaExceeded, serviceNotReady, unknown } = SERVER_ERROR_NUMBERS;

it.each([
  { number: serviceNotReady, reason: 'Topic is being unloaded', subcode: 'SERVICE_NOT_READY' },
  { number: quotaExceeded - 1, reason: 'Cannot create producer', subcode: 'QUOTA_HOLDS_PRODUCERS' },
  { number: quotaExceeded, reason: 'Cannot create producer', subcode: 'QUOTA_REJECTS_PRODUCERS' },
  { number: notAllowed, reason: 'Reached the maximum number of connections', subcode: 'CONNECTION_LIMIT_REACHED' },
  { number: notAllowed, reason: 'Exceed maximum message size', subcode: 'TOPIC_SIZE_LIMIT' },
  { number: notAllowed, reason: 'Reached the subscribe rate limit', subcode: undefined },
])('the answer "$reason" has the subcode $subcode, also as a copy and as a cause', ({ number, reason, subcode }) => {
  const error = serverError('PRODUCER', number, reason);
  const timeout = new PulseworkError('CALL_TIMED_OUT', 'no answer', { cause: error });

  expect([error, copyErrorAsNotSent(error), timeout].map(subcodeOf)).toEqual([subcode, subcode, subcode]);
});

it('a topic whose name looks like an error has no effect on the subcode', () => {
  expect(subcodeOf(serverError('PRODUCER of "ProducerBlockedQuotaExceeded"', unknown, 'failed'))).toBeUndefined();
});

it("the official client's result for a full topic has the same subcode", () => {
  const error = new Error('Failed to create producer: ProducerBlockedQuotaExceededException');

  expect(subcodeOf(toTransportError('opening a producer', error))).toBe('QUOTA_REJECTS_PRODUCERS');
});

it("the official client's send timeout has the subcode of a rejected reconnect", () => {
  const answer = new Error('Failed to reconnect producer: ProducerBlockedQuotaExceededError');
  const rejection = toTransportError('publishing', answer);
  const timeout = toPublishError('orders', new Error('Failed to send message: TimeOut'), rejection);

  expect(subcodeOf(timeout)).toBe('QUOTA_HOLDS_PRODUCERS');
  expect(concernsOneTopic(timeout)).toBe(true);
});

it('a timeout of a topic whose name looks like a quota may concern every topic', () => {
  const timeout = toPublishError('ProducerBlockedQuotaExceeded', new Error('Failed to send message: TimeOut'));

  expect(concernsOneTopic(timeout)).toBe(false);
});

it('an error that is its own cause has no subcode', () => {
  const error = new Error('cyclic');
  error.cause = error;

  expect(subcodeOf(error)).toBeUndefined();
});
