// How the PostgreSQL stores group, prepare and pipeline their statements.
import { setImmediate } from 'node:timers/promises';
import { PulseworkError } from 'pulsework';
import { fromPrisma } from 'pulsework/postgres';
import { describe, expect, it, vi } from 'vitest';
import {
  CallBatcher,
  MAX_GROUPED_CALL_JSON_LENGTH,
  type GroupedCall,
} from '../../../../../../src/stores/postgres/database/call-batcher.js';
import { EventAppender } from '../../../../../../src/stores/postgres/workflows/event-appender.js';
import { runLocked } from '../../../../../../src/stores/postgres/database/locked-statement.js';
import { OutboxStatements } from '../../../../../../src/stores/postgres/outbox/outbox-statements.js';
import { runningSql, type PgClient } from '../../../../../../src/stores/postgres/database/pg-driver.js';
import { canPipeline, probePipeline } from '../../../../../../src/stores/postgres/database/pipeline.js';
import type { PostgresPool } from '../../../../../../src/stores/postgres/database/postgres-client.js';
import type { PostgresConnection } from '../../../../../../src/stores/postgres/database/postgres-connection.js';
import { PreparedStatements } from '../../../../../../src/stores/postgres/database/prepared-statements.js';
import { WorkflowCallBatcher } from '../../../../../../src/stores/postgres/workflows/workflow-call-batcher.js';
import { buildWorkflowCall, buildWriteCall } from '../../../../../../src/stores/postgres/workflows/workflow-calls.js';
import {
  SIGNAL_RETENTION,
  createSignalEvent,
  createWorkflowWrite,
} from '../../../../../../src/testing/conformance/workflow-store/workflow-store-case.js';
import { ScriptedServer, serverError } from '../../scripted-server.js';

const FIND_LZ4 = 'enumvals';
const KEY = { name: 'order', id: 'a' };
const CALL = buildWorkflowCall(KEY);
const REJECTED = new PulseworkError('STORE_FAILED', 'rejected');

const batcherOf = ({ database }: ScriptedServer) => new WorkflowCallBatcher(database, 'app', () => Promise.resolve());

async function preparingServer(): Promise<ScriptedServer> {
  const server = new ScriptedServer();
  await server.database.enablePreparedStatements();
  return server;
}

it.each([
  ['two identical reads', true, ['a', 'a'], ['group']],
  ['two different reads', true, ['a', 'b'], ['alone', 'group']],
  ['two identical writes', false, ['a', 'a'], ['alone', 'group']],
  ['the largest call of a group', false, ['x'.repeat(MAX_GROUPED_CALL_JSON_LENGTH)], ['group']],
  ['a larger call', false, ['x'.repeat(MAX_GROUPED_CALL_JSON_LENGTH + 1)], ['alone']],
])('the batcher chooses the statements for %s of one workflow', async (_, sharesResults, calls, expected) => {
  const statements: string[] = [];
  const batcher = new CallBatcher({
    clock: new ScriptedServer().clock,
    sharesResults,
    nextTick: () => Promise.resolve(),
    runBatch: async (group) => (statements.push('group'), group.map(({ argumentsJson }) => argumentsJson)),
    runSingle: async ({ argumentsJson }) => (statements.push('alone'), argumentsJson),
  });

  expect(await Promise.all(calls.map((argumentsJson) => batcher.run({ key: 'order', argumentsJson })))).toEqual(calls);
  expect(statements).toEqual(expected);
});

it.each([
  ['values of 32 KiB', { connection: { parse: true } }, 32 * 1024, true],
  ['longer values', { connection: { parse: true } }, 32 * 1024 + 1, false],
  ['a client in its own pipeline mode', { connection: { parse: true }, pipeline: true }, 1, false],
  ['a connection without a protocol writer', { connection: {} }, 1, false],
  ['the native client', {}, 1, false],
])('the store decides whether a transaction fits in one write, given %s', (_, client, length, fits) => {
  expect(canPipeline(client as unknown as PgClient, ['x'.repeat(length)])).toBe(fits);
});

it.each([
  [49, 60_000, 0],
  [49, 60_001, 1],
  [50, 1_000, 0],
  [50, 1_001, 1],
])('statement %i on a connection, after %i ms, discards the plans %i times', async (count, ms, discards) => {
  const server = await preparingServer();
  const read = () => server.database.preparedQuery('reading', 'SELECT 1', []);
  for (let sent = 1; sent < count; sent++) await read();
  await server.clock.advanceBy(ms);
  await read();

  expect(server.received('DISCARD PLANS')).toHaveLength(discards);
});

it.each(['activeQuery', '_activeQuery'])("the store finds a handler's running statement in the driver's %s", (name) => {
  expect(runningSql({ [name]: { text: 'COMMIT' } } as unknown as PgClient)).toBe('COMMIT');
});

it('a connection keeps the plans that it has just renewed', async () => {
  const server = await preparingServer();
  for (const ms of [61_000, 0, 0]) {
    await server.database.preparedQuery('reading', 'SELECT 1', []);
    await server.clock.advanceBy(ms);
  }

  expect(server.received('DISCARD PLANS')).toHaveLength(1);
});

describe('without a pipeline', () => {
  it.each([true, false])('a statement under locks is prepared only on request: %s', async (isPrepared) => {
    const server = await preparingServer();
    await server.database.lockedQuery('claiming', { text: 'UPDATE', values: [], lockNames: ['a'], isPrepared });

    expect(server.received('UPDATE')).toMatchObject([{ isPrepared }]);
  });

  it.each([
    ['run', ['5000', '200']],
    ['runAlone', ['5000']],
  ] as const)('a start waits less long for its lock in a group than alone (%s)', async (method, timeouts) => {
    const server = await preparingServer();
    await batcherOf(server)[method]('start', { ...CALL, locksKey: true });

    expect(server.received('BEGIN')[0]?.text.match(/(?<=lock_timeout = )\d+/g)).toEqual(timeouts);
  });
});

describe('a large journal entry', () => {
  const LARGE = '"large entry"';
  const write = (server: ScriptedServer) => batcherOf(server).run('write', { ...CALL, largeValue: LARGE });

  it.each([
    [0, false],
    [1, true],
  ])('of 64 KiB and %i more bytes gets a parameter of its own: %s', (more, isLarge) => {
    const entry = { kind: 'command', at: 0, command: 'step', name: '', atMs: 0 } as const;
    const name = 'x'.repeat(64 * 1024 + more - JSON.stringify(entry).length);
    const change = createWorkflowWrite({ epoch: 1, writeVersion: 0 }, { entries: [{ ...entry, name }] });

    expect(buildWriteCall(KEY, change, undefined).largeValue !== undefined).toBe(isLarge);
  });

  it.each([
    ['has lz4', [{}], true],
    ['lacks lz4', [], false],
    ['hides its settings', serverError('42501'), false],
  ])('is compressed with lz4 only where that works, on a server that %s', async (_, answer, usesLz4) => {
    const server = new ScriptedServer();
    server.answer(FIND_LZ4, answer);
    await write(server);

    expect(server.statements.find(({ values }) => values.includes(LARGE))?.text.includes('lz4')).toBe(usesLz4);
  });

  it('gets lz4 from its transaction if it is the input of a start', async () => {
    const server = new ScriptedServer();
    server.answer(FIND_LZ4, [{}]);
    await batcherOf(server).runAlone('start', { ...CALL, locksKey: true, largeValue: LARGE });

    expect(server.received('SET LOCAL default_toast_compression = lz4;')).toHaveLength(1);
  });

  it('is not written if the question about lz4 fails for another reason', async () => {
    const server = new ScriptedServer();
    server.answer(FIND_LZ4, serverError('XX000'));

    await expect(write(server)).rejects.toMatchObject({ code: 'STORE_FAILED' });
  });
});

describe('the concurrent events of one workflow', () => {
  const eventOfLength = (id: string, length: number) =>
    createSignalEvent(id, 'x'.repeat(length - JSON.stringify(createSignalEvent(id, '')).length));
  const eventsOf = (...ids: string[]) => ids.map((id) => createSignalEvent(id, null));

  function createAppender(groupError?: Error) {
    const statements: string[] = [];
    const appender = new EventAppender({
      clock: new ScriptedServer().clock,
      nextTick: () => Promise.resolve(),
      appendOne: async (_key, { eventId }) => (statements.push(`${eventId} alone`), 'added'),
      appendAll: async (_key, group) => {
        statements.push(group.map(({ event }) => event.eventId).join('+'));
        if (groupError !== undefined) throw groupError;
        return new Set(group.keys());
      },
    });
    return { appender, statements };
  }

  async function append(events: ReturnType<typeof eventsOf>, groupError?: Error) {
    const { appender, statements } = createAppender(groupError);
    const answers = events.map((event) => appender.append(KEY, event, SIGNAL_RETENTION).catch(() => 'failed'));
    return { answers: await Promise.all(answers), statements };
  }

  it.each([
    { name: 'a single event', events: eventsOf('a'), statements: ['a alone'] },
    { name: 'two events', events: eventsOf('a', 'b'), statements: ['a+b'] },
    { name: 'a repeated id', events: eventsOf('a', 'b', 'a', 'c'), statements: ['a+b', 'a+c'] },
    {
      name: 'the largest event of a group',
      events: [...eventsOf('a'), eventOfLength('b', MAX_GROUPED_CALL_JSON_LENGTH)],
      statements: ['a+b'],
    },
    {
      name: 'a larger event',
      events: [...eventsOf('a'), eventOfLength('b', MAX_GROUPED_CALL_JSON_LENGTH + 1)],
      statements: ['a alone', 'b alone'],
    },
  ])('take the statements $statements for $name', async ({ events, statements }) => {
    expect(await append(events)).toEqual({ answers: events.map(() => 'added'), statements });
  });

  it.each([
    { name: 'a lost connection', error: new PulseworkError('STORE_UNREACHABLE', 'reset'), answer: 'failed' },
    { name: 'a rejected statement', error: REJECTED, answer: 'added' },
    { name: 'a foreign error', error: serverError('STORE_UNREACHABLE'), answer: 'added' },
  ])('are $answer after $name of their group', async ({ error, answer }) => {
    expect((await append(eventsOf('a', 'b'), error)).answers).toEqual([answer, answer]);
  });

  it('are all sent before a flush returns', async () => {
    const { appender, statements } = createAppender();
    const answers = eventsOf('a', 'b', 'a').map((event) => appender.append(KEY, event, SIGNAL_RETENTION));

    appender.flush();

    expect(statements).toEqual(['a+b', 'a alone']);
    await Promise.all(answers);
  });

  it('form a new group after their queue has been idle', async () => {
    const { appender, statements } = createAppender();
    for (const events of [eventsOf('a', 'b'), eventsOf('c', 'd')]) {
      await Promise.all(events.map((event) => appender.append(KEY, event, SIGNAL_RETENTION)));
      await setImmediate();
    }

    expect(statements).toEqual(['a+b', 'c+d']);
  });

  it('are serialized to measure them only if there are several', async () => {
    let count = 0;
    const event = createSignalEvent('a', { toJSON: () => (count += 1) });

    await append([event]);
    expect(count).toBe(0);
    await append([event, ...eventsOf('b')]);
    expect(count).toBe(1);
  });

  it('are repeated in turn after a rejected statement, and all at once after one of them has failed', async () => {
    const calls: string[] = [];
    const appender = new EventAppender({
      clock: new ScriptedServer().clock,
      nextTick: () => Promise.resolve(),
      appendAll: () => Promise.reject(REJECTED),
      appendOne: async (_key, { eventId }) => {
        calls.push(`send ${eventId}`);
        await setImmediate();
        calls.push(`end ${eventId}`);
        if (eventId === 'b') throw REJECTED;
        return 'added';
      },
    });

    await Promise.allSettled(
      eventsOf('a', 'b', 'c', 'd').map((event) => appender.append(KEY, event, SIGNAL_RETENTION)),
    );

    expect(calls).toEqual(['send a', 'end a', 'send b', 'end b', 'send c', 'send d', 'end c', 'end d']);
  });
});

describe('pipelines', () => {
  const { pool: pgPool } = new ScriptedServer();
  const otherPool: PostgresPool = { connect: () => pgPool.connect(), query: (text) => pgPool.query(text) };

  /** @param members replace those of the connection's client */
  async function connectWith(members: object): Promise<PostgresConnection> {
    const connection = await new ScriptedServer().database.connect('testing');
    Object.assign(connection.client, members);
    return connection;
  }

  async function open(pool: PostgresPool, sharesSessions: boolean, probeResult: boolean) {
    const { clock } = new ScriptedServer();
    const prepared = new PreparedStatements(clock);
    await prepared.enableIfSupported(
      pool,
      async () => sharesSessions,
      async () => probeResult,
    );
    return { prepared, clock };
  }

  it.each([
    { name: 'a direct connection', pool: pgPool, isPooled: false, passesProbe: false, isUsed: true },
    { name: 'a pooler', pool: pgPool, isPooled: true, passesProbe: true, isUsed: true },
    { name: 'a wrapper behind a pooler', pool: pgPool, isPooled: true, passesProbe: false, isUsed: false },
    { name: "another driver's pool", pool: otherPool, isPooled: false, passesProbe: true, isUsed: false },
  ])('are used with $name: $isUsed', async ({ pool, isPooled, passesProbe, isUsed }) => {
    expect((await open(pool, isPooled, passesProbe)).prepared.acceptsPipelines).toBe(isUsed);
  });

  it.each([
    { name: 'a client that runs it', client: { connection: { parse: true } }, rows: [{ answer: 'yes' }], passes: true },
    { name: 'a wrapper that drops the rows', client: { connection: { parse: true } }, rows: [], passes: false },
    { name: 'the native client', client: {}, rows: [{ answer: 'yes' }], passes: false },
  ])('pass the probe with $name: $passes', async ({ client, rows, passes }) => {
    const connection = await connectWith(client);
    vi.spyOn(connection, 'query').mockResolvedValue({ rows, rowCount: rows.length });

    expect(await probePipeline(connection)).toBe(passes);
  });

  it.each([
    { name: 'a small statement', passesProbe: true, length: 1, roundTrips: 1 },
    { name: 'a large statement', passesProbe: true, length: 100_000, roundTrips: 3 },
    { name: 'a client that has failed the probe', passesProbe: false, length: 1, roundTrips: 3 },
  ])('leave $roundTrips round trips under a lock for $name', async ({ passesProbe, length, roundTrips }) => {
    const { prepared } = await open(pgPool, true, passesProbe);
    let count = 0;
    const query = async () => ((count += 1), { rows: [] });
    const connection = await connectWith({ connection: { parse: true }, query });
    const statement = { text: 'SELECT $1', values: ['x'.repeat(length)], lockNames: ['claim'], isPrepared: false };

    await runLocked(connection, prepared, 'app', statement);

    expect(count).toBe(roundTrips);
  });

  it.each([
    { name: 'keep their plans for a minute on a direct connection', isPooled: false, named: 3, discards: [0, 0, 1] },
    { name: 'leave nothing in the session of a pooler', isPooled: true, named: 0, discards: [0, 0, 0] },
  ])('$name', async ({ isPooled, named, discards }) => {
    const { prepared, clock } = await open(pgPool, isPooled, true);
    const texts: string[] = [];
    const names = new Set<string>();
    const ignore = () => undefined;
    const protocol = {
      ...{ stream: {}, close: ignore, bind: ignore, describe: ignore, execute: ignore, sync: ignore },
      parse: ({ name }: { name: string }) => names.add(name),
    };
    const query = async (sent: string | { submit(to: object): void }) =>
      typeof sent === 'string' ? texts.push(sent) : sent.submit(protocol);
    const connection = await connectWith({ query });

    const counts: number[] = [];
    for (const ms of [0, 60_000, 1]) {
      await clock.advanceBy(ms);
      await prepared.transaction(connection, [], { text: 'SELECT 1', values: [], isPrepared: true });
      counts.push(texts.length);
    }

    expect(counts).toEqual(discards);
    expect([...names].filter((name) => name !== '')).toHaveLength(named);
  });
});

// The `newest` campaign runs Prisma 8 itself, which needs a newer Node than these tests.
describe('fromPrisma with the interface of Prisma 8', () => {
  const raw = {
    sql: (strings: readonly string[]) => ({
      returnsRow: (columns: object) => ({ build: () => ({ text: strings.join('?'), columns: Object.keys(columns) }) }),
    }),
  };

  it('declares the column that each statement of the outbox returns', async () => {
    const query = async ({ text, columns }: { text: string; columns: string[] }) => [
      Object.fromEntries(columns.filter((name) => text.includes(` AS ${name}`)).map((name) => [name, '1'])),
    ];
    const tx = { raw, query, invalidated: false };
    const querier = fromPrisma(tx);

    expect((await querier.query('SELECT txid_current()::text AS id')).rows).toEqual([{ id: '1' }]);
    expect(await new OutboxStatements('app', true).appendWhenReady(querier, Promise.resolve([]))).toBe(true);
  });

  it('rejects a client outside a transaction', () => {
    expect(() => fromPrisma({ raw, query: () => [] })).toThrow('db.transaction');
  });
});

it.each([
  { name: 'unrelated calls', series: undefined, sizes: [32, 8] },
  { name: 'the calls of one series', series: 'parent', sizes: [40] },
])('the batcher puts 40 of $name into groups of $sizes', async ({ series, sizes }) => {
  const groups: number[] = [];
  const batcher = new CallBatcher({
    clock: new ScriptedServer().clock,
    sharesResults: false,
    nextTick: () => Promise.resolve(),
    runBatch: async (group) => (groups.push(group.length), group.map(({ key }) => key)),
    runSingle: async ({ key }) => key,
  });

  await Promise.all(Array.from({ length: 40 }, (_, n) => batcher.run({ key: String(n), argumentsJson: '', series })));

  expect(groups).toEqual(sizes);
});

describe('two calls whose group has failed', () => {
  const FULL = new PulseworkError('STORE_FULL', 'no space');

  /** Alone, the first call fails with `error` and the second succeeds. */
  async function run(groupError: Error, error: Error, secondSeries: string) {
    const sentAlone: string[] = [];
    const batcher = new CallBatcher<GroupedCall, string>({
      clock: new ScriptedServer().clock,
      nextTick: () => Promise.resolve(),
      runBatch: () => Promise.reject(groupError),
      runSingle: async ({ key }) => {
        sentAlone.push(key);
        if (key === 'a') throw error;
        return key;
      },
    });
    const results = await Promise.allSettled([
      batcher.run({ key: 'a', argumentsJson: '', series: 'parent' }),
      batcher.run({ key: 'b', argumentsJson: '', series: secondSeries }),
    ]);
    return { sentAlone, results };
  }

  it('are not repeated after a lost connection, because the group may have committed', async () => {
    const reason = new PulseworkError('STORE_UNREACHABLE', 'reset');

    expect(await run(reason, REJECTED, 'other')).toMatchObject({ sentAlone: [], results: [{ reason }, { reason }] });
  });

  it('fail together if the first of their series meets an outage', async () => {
    const results = [{ reason: FULL }, { reason: FULL }];

    expect(await run(REJECTED, FULL, 'parent')).toMatchObject({ sentAlone: ['a'], results });
  });

  it.each([
    { name: 'an outage in another series', error: FULL, series: 'other' },
    { name: 'a rejected call of their series', error: REJECTED, series: 'parent' },
    { name: 'a foreign error in their series', error: serverError('STORE_FULL'), series: 'parent' },
  ])('get their own results after $name', async ({ error, series }) => {
    expect((await run(REJECTED, error, series)).results).toMatchObject([{ reason: error }, { value: 'b' }]);
  });
});
