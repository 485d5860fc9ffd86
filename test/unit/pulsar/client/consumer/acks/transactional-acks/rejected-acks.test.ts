// The error of a transactional acknowledgement that covers several entries.
import { expect, it } from 'vitest';
import { PartialConflictError } from '../../../../../../../src/core/client/partial-conflict.js';
import { receiveMany, section } from '../../../../../../support/fakes/scripted-consumer.js';
import { NOT_FOUND, subscribed } from '../../../transaction-kit.js';

const { conflict, transaction: ended } = NOT_FOUND;

it.each([
  ['all entries conflict', [conflict, conflict], 'TRANSACTION_CONFLICT'],
  ['one entry conflicts and the other finds the transaction ended', [conflict, ended], 'TRANSACTION_ENDED'],
  ['one entry finds the transaction ended', [undefined, ended], 'TRANSACTION_ENDED'],
])('no entry counts as accepted if %s', async (_, errors, code) => {
  const { client, subscription, deliver } = await subscribed(
    { type: 'shared' },
    {
      ACK: ({ consumerId, requestId, messageId = [] }, peer) =>
        peer.send('ACK_RESPONSE', { consumerId, requestId, error: errors[messageId[0]!.entryId], message: 'no' }),
    },
  );
  for (const entryId of [0, 1]) deliver(entryId, section('x'));
  const ids = (await receiveMany(subscription, 2)).map(({ id }) => id);
  const transaction = await client.newTransaction();

  const error = await subscription.acknowledge(ids, { transaction }).catch((thrown: unknown) => thrown);

  expect(error).toMatchObject({ code });
  expect(error).not.toBeInstanceOf(PartialConflictError);
});
