// Pulsar's coordinator can skip a topic, so the client repeats each outcome while an older, empty transaction stays open.
import { expect, it, onTestFinished, vi } from 'vitest';
import { TOPIC, receiveMany, section, startSubscription } from '../../../../../support/fakes/scripted-consumer.js';
import type { Script } from '../../../../../support/fakes/wire-server.js';
import { NOT_FOUND, all, cluster, count, inVirtualTime, message, passes } from '../../transaction-kit.js';

const COMMIT = 0;
const ABORT = 1;
const GUARD = 0n;
const TRANSACTION = 1n;
const UNLOADING = { error: 6, message: 'the bundle is being unloaded' };
const FORGOTTEN = { error: NOT_FOUND.transaction, message: 'not found' };
const inStatus = (status: string) => ({ error: NOT_FOUND.status, message: `but it is in ${status} status` });

/** Begins a transaction with one publish and one acknowledgement. Tests change `answers` to inject errors. */
async function begun(operationTimeoutMs?: number) {
  const answers = { commit: {} as object | undefined, abort: {}, partition: {} };
  let nextId = 0n;
  const script: Script = {
    NEW_TXN: ({ requestId, tcId = 0 }, peer) =>
      peer.send('NEW_TXN_RESPONSE', { requestId, txnidMostBits: BigInt(tcId), txnidLeastBits: nextId++ }),
    END_TXN: ({ requestId, txnAction }, peer) => {
      const answer = txnAction === COMMIT ? answers.commit : answers.abort;
      if (answer !== undefined) peer.send('END_TXN_RESPONSE', { requestId, ...answer });
    },
    END_TXN_ON_PARTITION: ({ requestId }, peer) =>
      peer.send('END_TXN_ON_PARTITION_RESPONSE', { requestId, ...answers.partition }),
  };
  const logger = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };
  const options = { ...inVirtualTime(), logger, operationTimeoutMs };
  const { client, server, subscription, deliver } = await startSubscription({}, cluster(script), options);
  // After an abort, `close` would wait for virtual time that no longer passes.
  onTestFinished(() => client.destroy());
  deliver(1, section('input'));
  const [input] = await receiveMany(subscription, 1);
  const publisher = await client.publisher(TOPIC, { batching: false });
  const transaction = await client.newTransaction({ timeoutMs: 10_000 });
  await publisher.publish(message('result'), 0, { transaction });
  await subscription.acknowledge([input!.id], { transaction });
  return {
    ...{ client, server, transaction, answers, logger, clock: options.clock },
    guardEnded: () => all(server, 'END_TXN').some(({ txnidLeastBits }) => txnidLeastBits === GUARD),
    repeats: () => ({
      partition: all(server, 'END_TXN_ON_PARTITION').map(({ txnAction }) => txnAction),
      subscription: all(server, 'END_TXN_ON_SUBSCRIPTION').map(({ txnAction }) => txnAction),
    }),
  };
}

it.each([
  ['commit', COMMIT],
  ['abort', ABORT],
] as const)(
  "after the coordinator confirms a transaction's %s, the client also sends it to partitions and subscriptions (low watermark -1)",
  async (end, txnAction) => {
    const { server, transaction } = await begun();

    await transaction[end]();

    const outcome = { txnAction, txnidLeastBits: TRANSACTION, txnidLeastBitsOfLowWatermark: -1n };
    expect(all(server, 'END_TXN_ON_PARTITION')).toMatchObject([{ ...outcome, topic: TOPIC }]);
    expect(all(server, 'END_TXN_ON_SUBSCRIPTION')).toMatchObject([{ ...outcome, subscription: { topic: TOPIC } }]);
  },
);

it('the client sends an abort to a partition twice, because a closing partition can ignore the first', async () => {
  const { transaction, clock, repeats } = await begun();
  await transaction.abort();

  await passes(clock, () => repeats().partition.length > 1);

  expect(repeats()).toEqual({ partition: [ABORT, ABORT], subscription: [ABORT] });
});

it("client.close() waits until a transaction's abort has been sent to its partition a second time", async () => {
  const { client, transaction, clock, repeats } = await begun();
  await transaction.abort();

  let isClosed = false;
  void client.close().then(() => (isClosed = true));
  await passes(clock, () => isClosed);

  expect(repeats().partition).toEqual([ABORT, ABORT]);
});

it("client.destroy() does not wait to send a transaction's abort to its partition a second time", async () => {
  const { client, transaction, repeats } = await begun();
  await transaction.abort();

  const closing = client.close();
  client.destroy();
  await closing;

  expect(repeats().partition).toEqual([ABORT]);
});

it('the client resends a commit to an unloading partition, logs "progress stalled" and holds back the low watermark until confirmed', async () => {
  const { server, transaction, answers, clock, logger, guardEnded } = await begun();
  const lookups = count(server, 'LOOKUP');
  answers.partition = UNLOADING;

  const committing = transaction.commit();
  // The sockets are real, so 13 attempts can take less virtual time than a stall needs to be reported.
  await passes(clock, () => count(server, 'END_TXN_ON_PARTITION') > 12 && logger.warn.mock.calls.length > 0);
  await committing;

  expect(guardEnded()).toBe(false);
  expect(count(server, 'LOOKUP') - lookups).toBeGreaterThan(12);
  expect(logger.warn).toHaveBeenCalledWith('progress stalled', expect.objectContaining({ topic: TOPIC }));
  answers.partition = {};
  await passes(clock, guardEnded);
  expect(logger.info).toHaveBeenCalledWith('stall ended', expect.objectContaining({ topic: TOPIC }));
});

it('client.close() does not let the transaction low watermark advance until an unloading partition confirms the commit', async () => {
  const { client, server, transaction, answers, clock, guardEnded } = await begun();
  answers.partition = UNLOADING;
  await Promise.all([transaction.commit(), passes(clock, () => transaction.state === 'committed')]);
  const attempts = count(server, 'END_TXN_ON_PARTITION');

  const closing = client.close();
  await passes(clock, () => count(server, 'END_TXN_ON_PARTITION') > attempts + 1);

  expect(guardEnded()).toBe(false);
  answers.partition = {};
  await Promise.all([closing, passes(clock, guardEnded)]);
});

it('the client opens one empty transaction per coordinator every 2 s to hold back the low watermark, not one per transaction', async () => {
  const { client, server, clock } = await begun();

  for (let n = 0; n < 3; n++) await client.newTransaction({ timeoutMs: 10_000 });
  await clock.advanceBy(2_000);
  await client.newTransaction({ timeoutMs: 10_000 });

  const guards = all(server, 'NEW_TXN').filter(({ txnTtlSeconds }) => txnTtlSeconds === 132_000);
  expect(guards.map(({ tcId }) => tcId)).toEqual([0, 1, 0]);
});

it.each([
  ['was aborted', inStatus('ABORTING'), ABORT],
  ['is unknown to the coordinator before its deadline', FORGOTTEN, COMMIT],
])(
  'after a failed commit, the client sends the actual outcome to partitions and subscriptions if the transaction %s',
  async (_, answer, action) => {
    const { transaction, answers, clock, guardEnded, repeats } = await begun();
    answers.commit = answer;

    await expect(transaction.commit()).rejects.toMatchObject({ retriable: false });
    await passes(clock, () => guardEnded() && repeats().subscription.length > 0);

    expect(repeats()).toEqual({ partition: [action], subscription: [action] });
  },
);

it.each([
  ['still open', {}, { partition: [ABORT], subscription: [ABORT] }],
  ['committing', inStatus('COMMITTING'), { partition: [COMMIT], subscription: [COMMIT] }],
  ['forgotten', FORGOTTEN, { partition: [COMMIT], subscription: [] }],
])(
  'after an unanswered commit, the client asks the coordinator before sending partitions an outcome (transaction %s)',
  async (_, answer, expected) => {
    const { server, transaction, answers, clock, guardEnded, repeats } = await begun();
    Object.assign(answers, { commit: undefined, abort: answer });

    const committing = transaction.commit().catch((error: unknown) => error);
    await server.command('END_TXN');
    expect(repeats()).toEqual({ partition: [], subscription: [] });
    await clock.advanceBy(30_000);
    await passes(clock, guardEnded);

    expect(await committing).toMatchObject({ code: 'TRANSACTION_OUTCOME_UNKNOWN' });
    expect(repeats()).toEqual(expected);
  },
);

it('the client resends a failed abort to participants once the coordinator is back', async () => {
  const { transaction, answers, clock, repeats } = await begun(0);
  answers.abort = UNLOADING;
  const failed = vi.fn();
  await Promise.all([transaction.abort().catch(failed), passes(clock, () => failed.mock.calls.length > 0)]);

  answers.abort = FORGOTTEN;
  await passes(clock, () => repeats().subscription.length > 0);

  expect(repeats()).toEqual({ partition: [ABORT], subscription: [ABORT] });
});

it('if only super users may send a commit to a partition, the client warns once and stops opening its empty helper transactions', async () => {
  const { client, server, transaction, answers, logger } = await begun();
  answers.partition = { error: NOT_FOUND.transaction, message: 'TC client (worker) is not a super user' };

  await transaction.commit();
  await client.newTransaction();

  expect(logger.warn.mock.calls.map(([line]: unknown[]) => line)).toEqual([expect.stringContaining('super users')]);
  expect(count(server, 'NEW_TXN')).toBe(3);
});
