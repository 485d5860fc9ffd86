// The `tx` of the memory effect store treats late and kept writes as the SQLite store does.
import { success, topic } from 'pulsework';
import { memoryOutbox } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { toRecordedOutcome } from '../../../../src/core/formats/recorded-outcome.js';
import { runWithTx } from '../../../../src/system/transaction-run.js';

const DONE = toRecordedOutcome(success(), []);

function openShop() {
  const outbox = memoryOutbox();
  const store = outbox.effects();
  const lines: string[] = [];
  let count = 0;
  const begin = async () => {
    count += 1;
    const answer = await store.begin(`key ${count}`, { ttlMs: 60_000, waitMs: 1_000 });
    if (answer.kind !== 'begun') expect.unreachable();
    const { transaction } = answer;
    const { tx } = transaction;
    return {
      tx,
      commit: () => transaction.commit(DONE),
      rollback: () => transaction.rollback(),
      write(line: string) {
        tx.onCommit(() => lines.push(line));
        outbox.add(tx, topic('lines').message(line));
      },
    };
  };
  return { begin, stored: async () => ({ lines, messages: (await outbox.store.summary()).waiting }) };
}

it('a late write is stored only if its attempt has committed', async () => {
  const { begin, stored } = openShop();

  for (const end of ['commit', 'rollback'] as const) {
    const attempt = await begin();
    await attempt[end]();
    attempt.write(end);
  }

  expect(await stored()).toEqual({ lines: ['commit'], messages: 1 });
});

it.for(['commit', 'rollback'] as const)('a tx that was kept after a %s throws in a later handler', async (end) => {
  const { begin, stored } = openShop();
  const first = await begin();
  await runWithTx(first.tx, () => undefined);
  await first[end]();
  const next = await begin();

  await expect(runWithTx(next.tx, () => first.write('kept'))).rejects.toThrow('belongs to an earlier message');

  await next.commit();
  expect(await stored()).toEqual({ lines: [], messages: 0 });
});

it("a handler's own commit does not keep its writes if it then fails", async () => {
  const { begin, stored } = openShop();
  const attempt = await begin();

  attempt.write('a');
  attempt.tx.commit();
  await attempt.rollback();

  expect(await stored()).toEqual({ lines: [], messages: 0 });
});

it("nothing commits after a handler's own rollback", async () => {
  const { begin, stored } = openShop();
  const attempt = await begin();

  attempt.write('before');
  attempt.tx.rollback();
  attempt.write('after');

  await expect(attempt.commit()).rejects.toThrow('rolled back through tx');
  expect(await stored()).toEqual({ lines: [], messages: 0 });
});
