// `markDone` on every store, in races with `resume` and `cancel`, and for a transactional compensation.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { poison } from 'pulsework';
import { postgresEffects, postgresWorkflowStore } from 'pulsework/postgres';
import { defineWorkflow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { Fleet, eventually, isPostgresRun, onEveryStore } from '../../support/workflow/every-store.js';
import { stuckRefunds } from '../../support/workflow/stuck-refunds.js';

const RACES = isPostgresRun() ? 200 : 24;
const PLANS = ['plain', 'scoped', 'remote'];

async function afterTurns<T>(turns: number, call: () => Promise<T>): Promise<T> {
  for (let turn = 0; turn < turns; turn++) await nextTurn();
  return call();
}

onEveryStore('an order that races with resume and cancel is either marked or refunded', async (fleet) => {
  const { ledger, order, refunder } = stuckRefunds();
  const { workflows: first } = await fleet.worker([order], { handlers: [refunder] });
  const { workflows: second } = await fleet.worker([order]);
  const { workflows: third } = await fleet.worker([order]);
  const ids = Array.from({ length: RACES }, (_, race) => `${PLANS[race % PLANS.length]}-${race}`);
  const countOf = async (status: 'stuck' | 'failed') => (await first.list({ status, limit: RACES })).length;
  for (const id of ids) await first.start(order, { id, input: null });
  await eventually(() => countOf('stuck')).toBe(RACES);
  ledger.down.delete('refund');
  const markedIds: string[] = [];
  const expectRefusal = (error: unknown) => expect(error).toMatchObject({ code: 'ILLEGAL_STATE' });

  for (const [race, id] of ids.entries()) {
    const mark = (by: typeof first) => () =>
      by.markDone(order, id, 'charge').then(() => void markedIds.push(id), expectRefusal);
    // Either side gets a head start of up to 20 turns of the event loop.
    const lead = ((race * 7) % 41) - 20;
    await Promise.all([
      afterTurns(lead, mark(first)),
      afterTurns(lead, mark(second)),
      afterTurns(-lead, () => third.resume(order, id).catch(expectRefusal)),
      afterTurns(race % 11, () => second.cancel(order, id)),
    ]);
  }

  await eventually(async () => (await first.list({ limit: RACES })).filter(({ endedMs }) => !endedMs)).toEqual([]);
  expect(new Set(markedIds).size).toBe(markedIds.length);
  for (const id of ids) {
    const refunds = markedIds.includes(id) ? [] : ['refund'];
    expect(ledger.of(id), id).toEqual(['reserve', 'charge', ...refunds, 'release']);
  }
});

if (isPostgresRun()) {
  test('a transactional compensation that is marked as done writes nothing', async ({ postgres: { pool, schema } }) => {
    const book = `INSERT INTO ${schema}.bookings (cents) VALUES ($1)`;
    const effects = postgresEffects({ pool, schema });
    let isRefundBroken = true;
    const ticket = defineWorkflow({
      name: 'ticket',
      version: 1,
      input: z.null(),
      async run(flow) {
        for (const [name, cents] of [
          ['fee', 5],
          ['debit', 500],
        ] as const) {
          await flow.step(
            name,
            async ({ tx }) => {
              await tx.query(book, [-cents]);
            },
            {
              effects,
              async compensate(_, { tx }) {
                await tx.query(book, [cents]);
                return isRefundBroken ? poison('the account is closed') : undefined;
              },
            },
          );
        }
        await flow.step('seat', () => poison('sold out'));
      },
    });

    await new Fleet(() => postgresWorkflowStore({ pool, schema })).run(async (fleet) => {
      const { workflows } = await fleet.worker([ticket]);
      await pool.query(`CREATE TABLE ${schema}.bookings (n serial, cents int)`);
      const handle = await workflows.start(ticket, { id: 'a', input: null });
      await eventually(() => handle.describe()).toMatchObject({ status: 'stuck' });
      isRefundBroken = false;

      await workflows.markDone(ticket, 'a', 'debit');

      await expect(handle.result()).rejects.toThrow('sold out');
    });

    const { rows } = await pool.query(`SELECT cents FROM ${schema}.bookings ORDER BY n`);
    expect(rows).toEqual([{ cents: -5 }, { cents: -500 }, { cents: 5 }]);
  });
}
