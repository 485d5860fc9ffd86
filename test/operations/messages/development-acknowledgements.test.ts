// The development broker has no admin API, and reports its cursors over the binary protocol.
import { wire } from 'pulsework/wire';
import { expect, it } from 'vitest';
import type { MessageId } from '../../../src/core/message/message-id.js';
import { readPartitionState } from '../../../src/tools/operations/messages/partition-state.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';

const TOPIC = 'persistent://public/default/orders';
const COUNT = 7;

it.each([[[]], [[0, 1]], [[1, 2, 4]], [[0, 2, 3, 6]], [[0, 1, 2, 3, 4, 5, 6]]])(
  'a client learns that exactly the entries %j are acknowledged',
  async (acknowledged: number[]) => {
    const dev = closedAfterTest(await startDevBroker({ maxLedgerEntries: 2 }));
    const transport = closedAfterTest(wire({ serviceUrl: dev.serviceUrl }));
    const spec = {
      topics: [TOPIC],
      type: 'shared',
      initialPosition: 'earliest',
      prefetch: 0,
      consumerName: 'test',
    } as const;
    const consumer = await transport.subscribe({ ...spec, subscription: 'a+b c' });
    await transport.subscribe({ ...spec, subscription: 'idle' });
    const ids: MessageId[] = [];
    while (ids.length < COUNT) ids.push(await dev.broker.publish(TOPIC, { payload: null, properties: {} }));
    for (const index of acknowledged) await consumer.acknowledge([ids[index]!]);

    const state = await readPartitionState(transport, TOPIC);

    if (typeof state === 'string') throw new Error(state);
    expect(ids.flatMap((id, index) => (state.isAcknowledged('a+b c', id) ? index : []))).toEqual(acknowledged);
    expect(state.isAcknowledged('missing', ids[0]!)).toBeUndefined();
    expect(state).toMatchObject({ hasDeletedEntries: false, entryCount: COUNT });
  },
);
