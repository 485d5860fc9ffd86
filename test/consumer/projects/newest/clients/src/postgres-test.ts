// The clients of PostgreSQL, with a real server and a real PgBouncer.
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import knex from 'knex';
import pg from 'pg';
import postgres from 'postgres';
import postgres3 from 'postgres-3';
import { causedBy } from 'pulsework';
import { Sequelize } from 'sequelize';
import { LOST_SERVERS, refusingPort, silentPort } from './ports.js';
import { CREATE_ORDERS, prismaAt } from './prisma-client.js';
import { errorOf } from './servers/http-service.js';
import { launchPgBouncer } from './servers/postgres/pgbouncer-process.js';
import { PostgresServer } from './servers/postgres/postgres-server.js';
import { HOST, doesNotMatch, ignore, matches } from './trials.js';

const READ_ONLY_WRITE = 'DO $$ BEGIN SET TRANSACTION READ ONLY; DELETE FROM orders; END $$';

const { url } = await PostgresServer.start();
await new pg.Pool({ connectionString: url }).query(
  `${CREATE_ORDERS}; CREATE ROLE crowded LOGIN PASSWORD 'crowded' CONNECTION LIMIT 0`,
);

const urlOf = (port: number): string => `postgres://nobody:none@${HOST}:${port}/postgres`;
const crowdedUrl = url.replace(/\/\/.*@/, '//crowded:crowded@');
const poolerUrl = await launchPgBouncer(urlOf(await refusingPort()), 'client_login_timeout = 1', (cleanUp) =>
  process.once('exit', cleanUp),
);

const QUERIES: Readonly<Record<string, (url: string, sql: string) => PromiseLike<unknown>>> = {
  pg: (connectionString, sql) => new pg.Pool({ connectionString }).on('error', ignore).query(sql),
  Prisma: (at, sql) => prismaAt(at).$executeRawUnsafe(sql),
  Sequelize: (at, sql) => new Sequelize(at, { dialectModule: pg, logging: false }).query(sql),
  Knex: (connection, sql) => knex({ client: 'pg', connection, log: { warn: ignore } }).raw(sql),
  // It reconnects until this timeout, which is 30 seconds by default.
  'postgres.js': (at, sql) => postgres(at, { connect_timeout: 3 }).unsafe(sql),
};

for (const [client, query] of Object.entries(QUERIES)) {
  describe(client, () => {
    for (const [fault, open] of LOST_SERVERS) matches(fault, async () => query(urlOf(await open()), 'SELECT 1'));
    matches('a terminated session', () => query(url, 'SELECT pg_terminate_backend(pg_backend_pid())'));
    matches('too many connections', () => query(crowdedUrl, 'SELECT 1'));
    matches('a pooler without its server', () => query(poolerUrl, 'SELECT 1'));
    doesNotMatch('a violated constraint', /23514/, () => query(url, "INSERT INTO orders VALUES ('A', -1)"));
    doesNotMatch('a write to a read-only server', /25006/, () => query(url, READ_ONLY_WRITE));
  });
}

describe('the timeouts and parameters of Prisma', () => {
  matches('a refused connection of a model', async () => prismaAt(urlOf(await refusingPort())).order.count());
  matches('a wait for the pool', () => {
    const prisma = prismaAt(url, { max: 1 });
    return prisma.$transaction(() => prisma.$transaction((inner) => inner.order.count(), { maxWait: 100 }));
  });
  doesNotMatch('a slow transaction', /P2028/, () =>
    prismaAt(url).$transaction((tx) => setTimeout(500).then(() => tx.order.count()), { timeout: 100 }),
  );
  doesNotMatch('a missing parameter', /08P01/, () => prismaAt(url).$queryRawUnsafe('SELECT $1::int, $2::int', 1));
});

test('the code of a read-only server is where the reference says', async () => {
  const errorWith = (client: string): Promise<Error> => errorOf(QUERIES[client]!(url, READ_ONLY_WRITE));
  const prisma = (await errorWith('Prisma')) as Error & { meta: { driverAdapterError: { cause: { code: string } } } };
  const sequelize = (await errorWith('Sequelize')) as Error & { original: { code: string } };

  assert.equal(prisma.meta.driverAdapterError.cause.code, '25006');
  assert.equal(sequelize.original.code, '25006');
  for (const client of ['pg', 'Knex', 'postgres.js']) assert.ok((await errorWith(client)) instanceof causedBy('25006'));
});

describe('the pool of Sequelize', () => {
  matches('a wait for the pool', async () => {
    const sequelize = new Sequelize(url, { dialectModule: pg, logging: false, pool: { max: 1, acquire: 2_000 } });
    await sequelize.transaction();
    return sequelize.query('SELECT 1');
  });
});

describe('the timeouts of Knex', () => {
  matches('a wait for the pool', async () => {
    const database = knex({ client: 'pg', connection: url, pool: { min: 0, max: 1 }, acquireConnectionTimeout: 2_000 });
    await database.transaction();
    return database.raw('SELECT 1');
  });
  doesNotMatch('a slow query', /KnexTimeoutError/, () =>
    knex({ client: 'pg', connection: url }).raw('SELECT pg_sleep(5)').timeout(100),
  );
});

describe('the timeouts and parameters of postgres.js', () => {
  matches('a silent server', async () => postgres(urlOf(await silentPort()), { connect_timeout: 1 })`SELECT 1`);
  doesNotMatch('a missing parameter', /08P01/, () => postgres(url).unsafe('SELECT $1::int, $2::int', [1]));
});

// This version gives a pooler's error no `severity`.
describe('postgres.js 3', () => {
  matches('a pooler without its server', () => postgres3(poolerUrl)`SELECT 1`);
  doesNotMatch('a missing parameter', /08P01/, () => postgres3(url).unsafe('SELECT $1::int, $2::int', [1]));
});
