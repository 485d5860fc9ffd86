// When the workflow store opens connections beyond the size of its pool.
import { describe, expect, it } from 'vitest';
import { ConnectionBudget } from '../../../../../src/stores/postgres/database/connection-budget.js';
import { ExtraConnections } from '../../../../../src/stores/postgres/database/extra-connections.js';
import { READ_LIMITS, READ_SESSION, ScriptedServer, serverError } from '../scripted-server.js';

const limit = (scope: string, room: number) => ({ scope, allowed: 100, needed: 100 - room });

describe('the connection budget of a store that needs ten connections', () => {
  async function checkedBudget(answer: Parameters<ScriptedServer['answer']>[1]) {
    const server = new ScriptedServer();
    server.answer(READ_LIMITS, answer);
    const budget = new ConnectionBudget(server.clock, 7);
    const connection = await server.database.connections.connect();
    await budget.check(connection);
    return { server, budget, connection };
  }

  it.each([
    ['a role that is exactly full', [limit('role', 0)], true, true, 2_000],
    ['a role with room for two more stores', [limit('role', 25)], true, true, 6_000],
    ['a role that is over its limit', [limit('role', -1), limit('server', 5)], false, false, 60_000],
    ['a server that is over its limit', [limit('server', -1), limit('role', 15)], true, false, 4_000],
    ['a server that hides its limits', serverError('42501'), true, true, 60_000],
  ])('follows %s', async (_, answer, allowsSpares, allowsListener, nextCheckMs) => {
    const { server, budget, connection } = await checkedBudget(answer);
    expect([budget.allowsSpares, budget.allowsListener]).toEqual([allowsSpares, allowsListener]);

    await server.clock.advanceBy(nextCheckMs - 1);
    expect(budget.isCheckDue(connection)).toBe(false);
    await server.clock.advanceBy(1);
    expect(budget.isCheckDue(connection)).toBe(true);
  });

  it('is declared on each new connection', async () => {
    const { server, budget } = await checkedBudget([]);

    expect(budget.isCheckDue(await server.database.connections.connect())).toBe(true);
  });

  it('does not take a failed check for a server without limits', async () => {
    await expect(checkedBudget(serverError('53200'))).rejects.toThrow('53200');
  });
});

describe('spare connections', () => {
  const behindPooler = ({ pool, clock }: ScriptedServer) => ExtraConnections.create(pool, 'transaction', 'app', clock)!;

  async function withFullPool() {
    const server = new ScriptedServer(1);
    await server.database.enableExtraConnections();
    await server.pool.connect();
    return { server, read: () => server.database.query('reading', 'SELECT 1') };
  }

  it.each([
    [4, 0, false],
    [5, 0, true],
    [5, 1, true],
    [5, 2, false],
  ])('with %i of 5 connections in use, %i by the store, are needed: %s', async (used, own, isNeeded) => {
    const server = new ScriptedServer(5);
    for (let count = 0; count < used; count++) await server.pool.connect();

    expect(behindPooler(server).needsSpare(own)).toBe(isNeeded);
  });

  it('are not opened behind a pooler in session mode, or with another driver', () => {
    const { pool, clock } = new ScriptedServer();
    const other = { query: pool.query.bind(pool), connect: pool.connect.bind(pool), options: { max: 10 } };

    expect(ExtraConnections.create(pool, 'session', 'app', clock)).toBeUndefined();
    expect(ExtraConnections.create(other, 'none', 'app', clock)).toBeUndefined();
  });

  it('are not declared behind a pooler, where the store does not listen either', async () => {
    const server = new ScriptedServer();
    server.answer(READ_SESSION, () => [{ session: `2 ${server.statements.length}` }]);
    await server.database.enableExtraConnections();

    expect(server.received(READ_LIMITS)).toEqual([]);
    expect(server.database.mayListen).toBe(false);
  });

  it('are reused, and the limits are read only once on each', async () => {
    const { server, read } = await withFullPool();
    for (let count = 0; count < 3; count++) await read();

    expect([server.connectCount, server.openClients.size]).toEqual([2, 2]);
    expect(server.received(READ_LIMITS)).toHaveLength(2);
  });

  it('are closed when the room is gone, and calls then wait for the pool', async () => {
    const { server, read } = await withFullPool();
    server.answer(READ_LIMITS, [limit('role', -1)]);
    await read();
    void read();
    await server.clock.advanceBy(0);

    expect([server.openClients.size, server.pool.waitingCount]).toEqual([1, 1]);
  });

  it('still serve a call that was waiting for one when they were closed', async () => {
    const server = new ScriptedServer();
    const extra = behindPooler(server);
    const held = [await extra.connectSpare(), await extra.connectSpare()];
    const waiting = extra.connectSpare();
    extra.closeSpares();
    for (const connection of held) connection?.release();
    (await waiting)!.release();
    await server.clock.advanceBy(0);

    expect([server.connectCount, server.openClients.size]).toEqual([2, 0]);
  });

  it('close without opening another connection', async () => {
    const server = new ScriptedServer();
    const extra = behindPooler(server);
    const held = await extra.connectSpare();
    extra.closeSpares();
    await server.clock.advanceBy(0);
    held?.release();

    expect([server.connectCount, server.openClients.size]).toEqual([1, 0]);
  });
});
