// What the per-key queues tell the status report.
import { expect, it } from 'vitest';
import { KeyQueues } from '../../../../src/handlers/schedule/key-queues.js';
import { DeliveryRecord } from '../../../../src/handlers/state/delivery-record.js';
import { NO_FAILURES } from '../../../../src/handlers/state/failure-histories.js';
import { messageIdWith, receivedMessage } from '../../../support/fixtures/received-message.js';

const recordOf = (key: string | undefined, topic = 'orders') =>
  new DeliveryRecord(receivedMessage({ key, id: messageIdWith({ topic }), payload: Buffer.from('1') }), NO_FAILURES);

it.each(['key', 'partition'] as const)('a queue per %s is listed by name if messages wait behind its head', (by) => {
  const queues = new KeyQueues(by, 2);
  for (const name of ['Bern', 'Zürich', 'Zürich', 'Zürich']) {
    queues.enqueue(by === 'key' ? recordOf(name) : recordOf('k', name));
  }

  expect([...queues.nonEmptyQueues()].map(([name, { length }]) => [name, length])).toEqual([['Zürich', 2]]);
  expect(queues.keyWithFullQueue).toBe('Zürich');
});

it('a delayed head concerns only the messages of its own key, until it is settled', () => {
  const queues = new KeyQueues('key', 10);
  const failing = recordOf('a');
  const behind = recordOf('a');
  const other = recordOf('b');
  const keyless = recordOf(undefined);
  for (const record of [failing, behind, other, keyless]) queues.enqueue(record);
  queues.markHeadDelayed(failing);
  expect([behind, other, keyless].map((record) => queues.hasDelayedHead(record))).toEqual([true, false, false]);

  queues.removeHead(failing);

  expect(queues.hasDelayedHead(behind)).toBe(false);
});
