// A statement that may be committing is not cancelled, and the writes after it must not pile up on the server.
import { describe, expect, it } from 'vitest';
import { AbandonedWrites, mayCommit } from '../../../../../src/stores/postgres/database/commit-safety.js';
import type { PostgresDatabase } from '../../../../../src/stores/postgres/database/postgres-database.js';
import { ScriptedServer, serverError, silence } from '../scripted-server.js';

const FIND_OLD_WRITES = 'is_commit';
const FIND_CANCELLABLE = 'synchronous_standby_names';
const WRITE = 'UPDATE orders SET paid = true';
const NESTED_BLOCK = `BEGIN BEGIN ${WRITE}; EXCEPTION WHEN unique_violation THEN NULL; END; END`;

it.each([
  ['a read never commits', 'SELECT 1', false, false],
  ['BEGIN never commits', 'BEGIN', false, false],
  ['a write commits only outside a transaction', WRITE, true, false],
  [
    'a delete in a WITH clause commits only outside a transaction',
    'WITH gone AS (DELETE FROM orders RETURNING id) SELECT * FROM gone',
    true,
    false,
  ],
  ['a procedure call commits only outside a transaction', 'CALL archive()', true, false],
  ['a COMMIT after a write always commits', `${WRITE}; COMMIT`, true, true],
  ['the END of a DO block does not end a transaction', `DO $$ ${NESTED_BLOCK} $$`, true, false],
  [
    'a DO block is recognised after a comment, with a language and a tag',
    `-- once\ndo language plpgsql $body$ ${NESTED_BLOCK} $body$;`,
    true,
    false,
  ],
  ['a DO block is recognised after a comment with CRLF', `-- once\r\nDO $$ ${NESTED_BLOCK} $$`, true, false],
  ['a COMMIT is found after a comment with CRLF', '-- done\r\nCOMMIT', true, true],
  ['an END after a DO block commits', `DO $$ ${NESTED_BLOCK} $$; END`, true, true],
  ['a COMMIT between two DO blocks commits', `DO $$ ${NESTED_BLOCK} $$; COMMIT; DO $$ ${NESTED_BLOCK} $$`, true, true],
  ['a COMMIT is found between strings that look like a DO block', "SELECT 'do $$'; COMMIT; SELECT '$$'", true, true],
  ['a COMMIT is found between comments that look like a DO block', '-- do $$\nCOMMIT -- $$', true, true],
])('%s', (_, sql, outside, inside) => {
  expect([mayCommit(sql, false), mayCommit(sql, true)]).toEqual([outside, inside]);
});

describe('the check for abandoned writes, with a limit of two slow commits', () => {
  const commit = { wait_event: 'WALSync', is_commit: true };
  const blocked = { wait_event: 'tuple', is_commit: false };

  it.each([
    ['ends when no old write remains', [], 'ended'],
    ['ends if the role may not see the activity', serverError('42501'), 'ended'],
    ['passes with one slow commit and blocked writes', [commit, blocked, blocked], 'unfinished'],
    ['fails with two slow commits', [commit, commit], 'too many earlier commits'],
    ['fails while a commit waits for the standby', [{ wait_event: 'SyncRep' }], 'synchronous standby'],
    ['fails if the server does', serverError('53200'), '53200'],
  ])('%s', async (_, answer, outcome) => {
    const server = new ScriptedServer();
    server.answer(FIND_OLD_WRITES, answer);
    const writes = new AbandonedWrites(2);
    writes.add();
    const checked = writes.check(await server.database.connections.connect(), 1);

    expect(await checked.then(() => (writes.mayBeRunning ? 'unfinished' : 'ended'), String)).toContain(outcome);
  });
});

describe('a call to the database', () => {
  const CALLS = {
    read: (database: PostgresDatabase) => database.query('reading', 'SELECT 1'),
    write: (database: PostgresDatabase) => database.query('writing', WRITE),
    transaction: (database: PostgresDatabase) => database.transaction('writing', (tx) => tx.query(WRITE)),
    checkout: (database: PostgresDatabase) => database.connect('beginning'),
  };
  const verbsOf = ({ statements }: ScriptedServer) =>
    statements.map(({ text }) => (text.includes(FIND_OLD_WRITES) ? 'check' : text.split(' ')[0])).join(' ');

  it.each([
    ['read', 'SELECT', 'SELECT'],
    ['write', 'UPDATE', 'check BEGIN UPDATE COMMIT'],
    ['transaction', 'BEGIN UPDATE COMMIT', 'check BEGIN UPDATE COMMIT'],
    ['checkout', '', 'check'],
  ] as const)('for a %s sends "%s", and "%s" after an abandoned write', async (call, usually, afterwards) => {
    const healthy = new ScriptedServer();
    const troubled = new ScriptedServer();
    troubled.database.connections.abandonedWrites.add();
    await CALLS[call](healthy.database);
    await CALLS[call](troubled.database);

    expect([verbsOf(healthy), verbsOf(troubled)]).toEqual([usually, afterwards]);
  });

  it('does not count a rejected write as abandoned', async () => {
    const server = new ScriptedServer();
    server.answer(WRITE, serverError('23505'));

    await expect(CALLS.write(server.database)).rejects.toMatchObject({ code: 'STORE_FAILED' });
    expect(server.database.connections.abandonedWrites.mayBeRunning).toBe(false);
  });

  it('repeats a write in a transaction after a serialization failure', async () => {
    const server = new ScriptedServer();
    server.answer(WRITE, () => (server.statements.length === 1 ? Promise.reject(serverError('40001')) : []));
    await Promise.all([CALLS.write(server.database), server.clock.advanceBy(100)]);

    expect(verbsOf(server)).toBe('UPDATE BEGIN UPDATE COMMIT');
  });
});

describe('a statement that times out', () => {
  it.each([
    ['a read', 'SELECT 1', false, false],
    ['a write', WRITE, false, true],
    ['a prepared write', { name: 'pay', text: WRITE }, false, true],
    ['a write that commits asynchronously', WRITE, true, false],
  ])('counts as abandoned only if it may wait for the standby: %s', async (_, statement, isAsync, isAbandoned) => {
    const server = new ScriptedServer();
    server.answer('', silence);
    server.answer(FIND_CANCELLABLE, []);
    const connection = await server.database.connections.connect();
    connection.commitsAsynchronously = isAsync;
    const failure = connection.query(statement).catch(String);
    await server.clock.advanceBy(15_000);

    expect(await failure).toContain('no response from the server');
    expect(server.database.connections.abandonedWrites.mayBeRunning).toBe(isAbandoned);
    expect(server.received(FIND_CANCELLABLE).map(({ values }) => values[0])).toEqual(isAbandoned ? [WRITE] : []);
  });

  it('fails even if the server reports success while the worker asks about the standby', async () => {
    const server = new ScriptedServer();
    const answer = Promise.withResolvers<[]>();
    server.answer(WRITE, () => answer.promise);
    server.answer(FIND_CANCELLABLE, silence);
    const failure = server.database.query('writing', WRITE).catch(String);
    await server.clock.advanceBy(15_000);
    answer.resolve([]);

    expect(await failure).toContain('no response from the server');
  });
});

describe('a question on a second connection', () => {
  it.each([
    ['finds the statement', [{}], 1, true],
    ['does not find the statement', [], 1, false],
    ['lacks the process id', [{}], null, false],
  ])('allows a cancel request only if it finds the statement: it %s', async (_, rows, processID, isSafe) => {
    const server = new ScriptedServer();
    server.answer(FIND_CANCELLABLE, rows);
    const client = Object.assign(await server.pool.connect(), { processID });

    expect(await server.database.connections.runsWithoutStandby(client, WRITE)).toBe(isSafe);
  });

  it('ends after two seconds, and is dropped if it was still waiting for its turn', async () => {
    const server = new ScriptedServer();
    server.answer(FIND_CANCELLABLE, silence);
    const client = await server.pool.connect();
    const answers = ['first', 'second'].map((sql) => server.database.connections.runsWithoutStandby(client, sql));
    await server.clock.advanceBy(2_000);
    expect(await Promise.all(answers)).toEqual([false, false]);

    await server.clock.advanceBy(20_000);
    expect(server.received(FIND_CANCELLABLE).map(({ values }) => values[0])).toEqual(['first']);
  });

  it.each([
    ['is a replica that never saw it', '22023', true],
    ['fails for another reason', '53200', false],
  ])('takes a transaction as ended only if the server does not know it: the server %s', async (_, code, hasEnded) => {
    const server = new ScriptedServer();
    server.answer('txid_status', serverError(code));

    expect(await server.database.connections.hasTransactionEnded('7')).toBe(hasEnded);
  });
});
