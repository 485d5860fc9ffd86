// Classifies the official client's errors by their message text.
import { TransportError } from 'pulsework';
import { expect, it } from 'vitest';
import {
  ignoreAlreadyClosed,
  toLookupError,
  toPublishError,
  resultCodeNameOf,
  toTransportError,
} from '../../../../src/pulsar/official/official-errors.js';

it.each([
  ['Failed to create consumer: ConsumerBusy', 'CONSUMER_BUSY', true],
  ['Failed to create producer: ProducerBusy', 'PRODUCER_BUSY', true],
  ['Failed to send message: ResultProducerFenced', 'PRODUCER_FENCED', false],
  ['Failed to send message: MessageTooBig', 'MESSAGE_TOO_LARGE', false],
  ['Failed to send message: TopicTerminated', 'TOPIC_TERMINATED', false],
  ['Failed to create consumer: TopicNotFound', 'TOPIC_NOT_FOUND', false],
  ['Failed to create consumer: InvalidTopicName', 'TOPIC_NAME_INVALID', false],
  ['Failed to create consumer: TimeOut', 'CONNECTION_LOST', true],
  ['Failed to create consumer: ConnectError', 'CONNECTION_LOST', true],
  ['Failed to acknowledge id: ResultDisconnected', 'CONNECTION_LOST', true],
  ['Failed to acknowledge id: AlreadyClosed', 'ALREADY_CLOSED', false],
  ['Failed to create consumer: AuthenticationError', 'AUTHENTICATION_FAILED', false],
  ['Failed to create consumer: AuthorizationError', 'NOT_ALLOWED', false],
  ['Failed to create consumer: ResultConsumerAssignError', 'NOT_ALLOWED', false],
  ['Failed to seek message by id: ResultNotAllowedError', 'NOT_ALLOWED', false],
  ['Failed to acknowledge cumulatively: ResultCumulativeAcknowledgementNotAllowedError', 'NOT_SUPPORTED', false],
  ['Failed to create producer: IncompatibleSchema', 'SCHEMA_INCOMPATIBLE', false],
  ['Failed to send message: ResultMemoryBufferIsFull', 'BROKER_ERROR', true],
  ['GetPartitionsForTopic: LookupError', 'BROKER_ERROR', true],
  ['Failed to create consumer: SomethingOfALaterVersion', 'BROKER_ERROR', true],
  ['something else entirely', 'BROKER_ERROR', true],
])('the addon error "%s" maps to %s (retriable: %s) (R11)', (text, code, retriable) => {
  const cause = new Error(text);
  expect(toTransportError('the call', cause)).toMatchObject({ code, retriable, cause, message: `the call: ${text}` });
});

it('the result code in a native addon error message is parsed with or without its "Result" prefix', () => {
  expect(resultCodeNameOf(new Error('Failed to x: ResultInterrupted'))).toBe('Interrupted');
  expect(resultCodeNameOf(new Error('Failed to x: TimeOut'))).toBe('TimeOut');
  expect(resultCodeNameOf('no error: TimeOut')).toBeUndefined();
});

it('a send timeout maps to a retriable CALL_TIMED_OUT', () => {
  const error = toPublishError('t', new Error('Failed to send message: TimeOut'));
  expect(error).toMatchObject({ code: 'CALL_TIMED_OUT', retriable: true });
});

it('toTransportError returns an existing TransportError unchanged', () => {
  const error = new TransportError('NOT_SUPPORTED', 'x', { retriable: false });
  expect(toTransportError('the call', error)).toBe(error);
});

it('closeQuietly ignores AlreadyClosed and reports other errors', async () => {
  await ignoreAlreadyClosed(Promise.reject(new Error('Failed to close consumer: AlreadyClosed')), 'x');
  const failing = ignoreAlreadyClosed(Promise.reject(new Error('Failed to close consumer: UnknownError')), 'closing');
  await expect(failing).rejects.toMatchObject({ code: 'BROKER_ERROR' });
});

it.each([
  { result: 'TimeOut', cause: undefined, advice: /TimeOut; check the service URL/ },
  { result: 'ConnectError', cause: undefined, advice: /ConnectError; the broker may have rejected the credentials/ },
  { result: 'AuthenticationError', cause: undefined, advice: /check the token, password or certificate/ },
  { result: 'ConnectError', cause: 'Handshake failed: verify', advice: /verify; set PULSAR_TLS_CA_FILE/ },
  { result: 'ConnectError', cause: 'load_verify_file: empty', advice: /empty; save .* as a PEM file/ },
  { result: 'TimeOut', cause: 'Resolve error: no host', advice: /no host; check the service URL/ },
  { result: 'TopicNotFound', cause: 'Handshake failed: verify', advice: /TopicNotFound$/ },
])('a lookup that ends with $result after the log line $cause gets its advice', ({ result, cause, advice }) => {
  const error = new Error(`GetPartitionsForTopic: ${result}`);

  expect(toLookupError('t', error, cause).message).toMatch(advice);
});
