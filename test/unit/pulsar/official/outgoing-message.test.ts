// Converting messages to and from the addon, including values that it would alter, truncate or crash on.
import type { EncodedMessage } from 'pulsework';
import { expect, it } from 'vitest';
import type { OfficialMessage } from '../../../../src/pulsar/official/official-client.js';
import { toOfficialMessage } from '../../../../src/pulsar/official/outgoing-message.js';
import { toReceivedMessage } from '../../../../src/pulsar/official/received-message.js';

const id = { ledgerId: 1, entryId: 2, partition: -1, batchIndex: -1, batchSize: 0, topic: 't' };
const outgoing = (more: Partial<EncodedMessage> = {}, sequenceId = 0) =>
  toOfficialMessage('t', { payload: Buffer.from('a'), properties: {}, ...more }, sequenceId, 1_000);

const refused: readonly (readonly [string, Partial<EncodedMessage>, string])[] = [
  ['a null value', { payload: null }, 'NOT_SUPPORTED'],
  ['a binary key', { key: Uint8Array.of(1) }, 'NOT_SUPPORTED'],
  ['a NUL in the key', { key: 'a\0b' }, 'NOT_SUPPORTED'],
  ['an ordering key that is not UTF-8', { orderingKey: Uint8Array.of(0xff) }, 'NOT_SUPPORTED'],
  ['a NUL in the ordering key', { orderingKey: Uint8Array.of(65, 0) }, 'NOT_SUPPORTED'],
  ['a NUL in a property name', { properties: { 'a\0': 'b' } }, 'NOT_SUPPORTED'],
  ['a NUL in a property value', { properties: { a: 'b\0' } }, 'NOT_SUPPORTED'],
  ['a negative event time', { eventTimeMs: -1 }, 'NOT_SUPPORTED'],
  ['an infinite delivery time', { deliverAtMs: Infinity }, 'NOT_SUPPORTED'],
  ['a payload above the size limit', { payload: new Uint8Array(1_001) }, 'MESSAGE_TOO_LARGE'],
  [
    'properties that push it above the size limit',
    { payload: new Uint8Array(900), properties: { a: 'x'.repeat(100) } },
    'MESSAGE_TOO_LARGE',
  ],
];

it('oversized keys and properties are rejected before they reach the addon (R11)', () => {
  const many = Object.fromEntries(Array.from({ length: 4_000 }, (_, i) => [`${i}`, '']));
  for (const more of [{ key: 'k'.repeat(33_000) }, { properties: { a: 'ö'.repeat(17_000) } }, { properties: many }]) {
    const message = { payload: Buffer.from('a'), properties: {}, ...more };
    const refusal = expect.objectContaining({ code: 'MESSAGE_TOO_LARGE', retriable: false });
    expect(() => toOfficialMessage('t', message, 0, 5_000_000)).toThrow(refusal);
  }
  const most = { payload: Buffer.alloc(100_000), properties: { a: 'x'.repeat(32_000) } };
  expect(toOfficialMessage('t', most, 0, 5_000_000).data).toHaveLength(100_000);
});

it.each(refused)('a message with %s is rejected permanently before it reaches the addon (R11)', (_, more, code) => {
  expect(() => outgoing(more)).toThrow(expect.objectContaining({ code, retriable: false }));
});

it.each([-1, 0.5, NaN, 2 ** 60])('the sequence id %s is rejected before it can crash the addon (R11)', (sequenceId) => {
  expect(() => outgoing({}, sequenceId)).toThrow(expect.objectContaining({ code: 'CONFIGURATION_INVALID' }));
});

it('an outgoing message includes only the fields that are set', () => {
  expect(outgoing({}, 7)).toEqual({ data: Buffer.from('a'), properties: {}, sequenceId: 7 });
  const full = outgoing({
    key: 'k',
    orderingKey: Buffer.from('Ö'),
    eventTimeMs: 5,
    deliverAtMs: 6.2,
    properties: { a: 'b' },
  });
  expect(full).toMatchObject({ partitionKey: 'k', orderingKey: 'Ö', eventTimestamp: 5, deliverAt: 7 });
  expect({ ...full.properties }).toEqual({ a: 'b', 'pulsework-deliver-at': '7' });
});

it('inherited properties are not sent', () => {
  const properties = Object.create({ inherited: 'x' }) as Record<string, string>;
  properties['own'] = 'y';
  expect({ ...outgoing({ properties }).properties }).toEqual({ own: 'y' });
});

function arrival(properties: unknown, more: Partial<OfficialMessage> = {}) {
  const message: OfficialMessage = {
    getTopicName: () => 't',
    getProperties: () => properties,
    getData: () => Buffer.from('a'),
    getMessageId: () => ({ serialize: () => new Uint8Array(), toString: () => '' }),
    getPublishTimestamp: () => 10,
    getEventTimestamp: () => 0,
    getRedeliveryCount: () => 2,
    getPartitionKey: () => '',
    getOrderingKey: () => '',
    getProducerName: () => 'p',
    ...more,
  };
  return toReceivedMessage(message, id, 3);
}

/** As the addon does it. */
function arrayOf(properties: Readonly<Record<string, string>>): unknown {
  return Object.assign([], properties);
}

it('empty strings and timestamps of 0 from pulsar-client become undefined', () => {
  expect(arrival([])).toMatchObject({
    id,
    connection: 3,
    key: undefined,
    orderingKey: undefined,
    eventTimeMs: undefined,
    publishTimeMs: 10,
    redeliveryCount: 2,
    producerName: 'p',
  });
});

it("properties with huge numeric names are read without iterating the addon's sparse array", () => {
  const { properties } = arrival(arrayOf({ a: '1', '4294967294': '2', '4294967295': '3', constructor: '4' }));
  expect({ ...properties }).toEqual({ a: '1', '4294967294': '2', '4294967295': '3', constructor: '4' });
  expect(Object.getPrototypeOf(properties)).toBeNull();
});

it('a message property named "length" is delivered, although the addon stores properties in an array', () => {
  expect({ ...arrival(arrayOf({ a: '1', length: '7' })).properties }).toEqual({ a: '1', length: '7' });
});

it('a message whose properties cannot be read is marked unreadable, with the reason', () => {
  const read = arrival(undefined, {
    getProperties: () => {
      throw new RangeError('Invalid array length');
    },
  });
  expect([{ ...read.properties }, read.unreadable]).toEqual([{}, expect.stringContaining('Invalid array length')]);
  expect(arrival(null).unreadable).toContain('properties');
});

it('the pulsework-deliver-at property becomes deliverAtMs, and stays an ordinary property if it is not a valid time', () => {
  const read = arrival(arrayOf({ 'pulsework-deliver-at': '1234', a: '1' }));
  expect([read.deliverAtMs, { ...read.properties }]).toEqual([1234, { a: '1' }]);
  const wrong = arrival(arrayOf({ 'pulsework-deliver-at': 'soon' }));
  expect([wrong.deliverAtMs, { ...wrong.properties }]).toEqual([undefined, { 'pulsework-deliver-at': 'soon' }]);
});
