// A transactional handler over the wire protocol: what it asks the broker for after an abort, command by command.
import { expect, it } from 'vitest';
import { Runtime, defineHandler, success, topic } from '../../../src/index.js';
import { wire } from '../../../src/wire.js';
import { closedAfterTest } from '../../support/closed-after-test.js';
import { ScriptedTopic, TOPIC, section } from '../../support/fakes/scripted-consumer.js';
import { SocketClock, WireServer } from '../../support/fakes/wire-server.js';
import { NOT_FOUND, UNGUARDED, all, cluster, order } from '../../unit/pulsar/client/transaction-kit.js';

const SILENT = { debug: () => undefined, info: () => undefined, warn: () => undefined, error: () => undefined };
const COMMIT = 0;
const ABORTED = 'Expect Txn `(0,7)` to be in OPEN status but it is in ABORTED status';
const WATCHED = ['ACK', 'END_TXN', 'REDELIVER_UNACKNOWLEDGED_MESSAGES'] as const;

it.each([
  ['shared', []],
  ['key-shared', []],
  ['exclusive', ['REDELIVER_UNACKNOWLEDGED_MESSAGES']],
  ['failover', ['REDELIVER_UNACKNOWLEDGED_MESSAGES']],
] as const)('on %s the wire client follows an aborted transaction with the commands %j', async (type, asked) => {
  let commits = 0;
  let isBack = (): void => undefined;
  const server = closedAfterTest(
    await WireServer.start(
      cluster({
        END_TXN: ({ requestId, txnAction }, peer) => {
          const refused = txnAction === COMMIT && ++commits === 1;
          peer.send(
            'END_TXN_RESPONSE',
            refused ? { requestId, error: NOT_FOUND.status, message: ABORTED } : { requestId },
          );
          if (refused && asked.length === 0) isBack();
        },
        REDELIVER_UNACKNOWLEDGED_MESSAGES: () => isBack(),
      }),
    ),
  );
  const results = topic('results');
  const runs: number[] = [];
  const handler = defineHandler({
    ...{
      name: 'h',
      source: topic(TOPIC),
      subscription: 's',
      publishes: [results],
      transactional: true,
      type,
      ordering: 'none',
    },
    handle: ({ attempt }) => {
      runs.push(attempt);
      return success(results.message('done'));
    },
  });
  const transport = wire({ serviceUrl: server.url, ...UNGUARDED });
  const runtime = await Runtime.start({ transport, handlers: [handler], logger: SILENT });
  const { consumerId } = await server.command('SUBSCRIBE');
  const { deliver } = new ScriptedTopic(server, consumerId).controls();
  isBack = () => deliver(1, section('"a"'), { redeliveryCount: 1, consumerEpoch: asked.length });
  deliver(1, section('"a"'));
  // The question at start, the transaction that is aborted, and the one after it.
  await server.command('END_TXN', 3);
  await runtime.drain();

  const [, ...commands] = order(server, WATCHED);
  expect(commands).toEqual(['ACK', 'END_TXN', ...asked, 'ACK', 'END_TXN']);
  expect(all(server, 'END_TXN').map(({ txnAction }) => txnAction)).toEqual([1, COMMIT, COMMIT]);
  expect(runs).toEqual([1, 1]);
});

it('a partition with a withheld input gets no permits, and continues on a new consumer after the abort', async () => {
  const clock = new SocketClock();
  const server = closedAfterTest(
    await WireServer.start(
      cluster({
        GET_LAST_MESSAGE_ID: ({ requestId }, peer) =>
          peer.send('GET_LAST_MESSAGE_ID_RESPONSE', {
            ...{ requestId, lastMessageId: { ledgerId: 1, entryId: 100 } },
            consumerMarkDeletePosition: { ledgerId: 1, entryId: 0 },
          }),
      }),
    ),
  );
  const runs: unknown[] = [];
  const handler = defineHandler({
    ...{ name: 'h', source: topic(TOPIC), subscription: 's', transactional: true, prefetch: 4 },
    ...({ type: 'exclusive', ordering: 'partition' } as const),
    handle: ({ payload }) => (runs.push(payload), success()),
  });
  const transport = wire({ serviceUrl: server.url, clock, ...UNGUARDED });
  closedAfterTest(await Runtime.start({ transport, clock, handlers: [handler], logger: SILENT }));
  const { consumerId } = await server.command('SUBSCRIBE');
  const { deliver, granted, settled } = new ScriptedTopic(server, consumerId).controls();
  await server.command('FLOW');

  let nextEntry = 2;
  for (; nextEntry - 2 < granted() && nextEntry < 50; nextEntry++) {
    deliver(nextEntry, section(`${nextEntry}`));
    for (let roundTrips = 0; roundTrips < 2; roundTrips++) await settled();
  }
  const permits = granted();
  expect([permits, runs]).toEqual([4, []]);

  await clock.advanceBy(1_000);
  await settled();
  expect([all(server, 'REDELIVER_UNACKNOWLEDGED_MESSAGES').length, granted()]).toEqual([1, permits + 1]);
  deliver(1, section('1'), { consumerEpoch: 1 });
  await server.command('CLOSE_CONSUMER');
  expect(runs).toEqual([]);

  const flows = all(server, 'FLOW').length;
  await clock.advanceBy(1_000);
  await server.command('SUBSCRIBE', 2);
  expect(await server.command('FLOW', flows + 1)).toMatchObject({ messagePermits: 4 });
  deliver(1, section('1'), { consumerEpoch: 1 });
  await server.command('ACK');
  expect(runs).toEqual([1]);
});
