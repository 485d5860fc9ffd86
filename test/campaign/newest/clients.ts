// Tries `ServiceOutage` with the real errors of the newest clients, as compiled and then minified.
import { cpSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { ROOT } from '../../support/repository-root.js';
import type { NewestLab } from './newest-lab.js';

const CLIENTS: readonly string[] = [
  '@aws-sdk/client-s3',
  '@elastic/elasticsearch',
  '@grpc/grpc-js',
  '@prisma/adapter-pg',
  '@prisma/client',
  'axios',
  'got',
  'ioredis',
  'knex',
  'ky',
  'mongodb',
  'mongoose',
  'mysql2',
  'nodemailer',
  'pg',
  'postgres',
  'redis',
  'sequelize',
  'stripe',
];

/** Each has an error that the newest version no longer throws. */
const OLDER_CLIENTS: readonly string[] = ['got-14@npm:got@14', 'postgres-3@npm:postgres@3'];

/** The files of test/support/servers that the project imports. */
const SERVER_FILES: readonly string[] = [
  'http-service.ts',
  'postgres/pgbouncer-process.ts',
  'postgres/postgres-server.ts',
  'real-pulsar/free-ports.ts',
];

/** Prisma and Knex load files at run time, so they stay outside the bundle. `pg-hstore` is optional for Sequelize. */
const MINIFY = [
  'npx --no -- esbuild src/*-test.js --bundle --minify --platform=node --format=esm --outdir=minified',
  '"--external:@prisma/*" --external:knex --external:pg-hstore',
  `--banner:js="const require = process.getBuiltinModule('module').createRequire(import.meta.url);"`,
].join(' ');

/** The clients keep their connections open, and some reconnect without end. */
const RUN_TESTS = 'node --test --test-force-exit --test-concurrency=1 --test-timeout=300000';

/** @param project has Pulsework and the compiler */
export async function tryClients(lab: NewestLab, project: string): Promise<void> {
  await lab.installNewest(project, [...CLIENTS, '@types/pg', 'esbuild']);
  // The newest `prisma` command can be a major version ahead of the client that it generates.
  const prisma = `prisma@${lab.versions.get('@prisma/client')}`;
  await lab.run(project, `npm install --ignore-scripts ${prisma} ${OLDER_CLIENTS.join(' ')}`);
  await lab.run(project, 'micromamba create -y -q -p ./programs -c conda-forge redis-server mysql-server mongodb');
  lab.addFiles(project, 'clients');
  for (const file of SERVER_FILES) cpSync(join(ROOT, 'test/support/servers', file), join(project, 'src/servers', file));

  // Prisma downloads an engine that has no path, even though generating does not run it.
  const offline = { CHECKPOINT_DISABLE: '1', PRISMA_SCHEMA_ENGINE_BINARY: process.execPath };
  await lab.run(project, 'npx --no -- prisma generate && npx --no -- tsc', offline);
  const withServers = { PATH: [lab.env['PATH'], join(project, 'programs/bin')].join(delimiter) };
  await lab.expectOutput(project, `${RUN_TESTS} src/*-test.js`, /pass [1-9]/, withServers);
  await lab.expectOutput(project, `${MINIFY} && ${RUN_TESTS} minified/*-test.js`, /pass [1-9]/, withServers);
}
