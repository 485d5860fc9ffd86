// The example of an API beside the worker, with real Pulsar and PostgreSQL together.
import { expect } from 'vitest';
import { textOf } from '../architecture/source-files.js';
import { runProgram } from '../support/process/run-node.js';
import { postgresUrlForTest } from '../support/servers/postgres/postgres-for-test.js';
import { test } from '../support/servers/real-pulsar/integration-test.js';

const EXAMPLE = 'examples/18-api-and-worker-postgres';

test('the API example prints its expected output on Pulsar and PostgreSQL', async ({ pulsar, skip }) => {
  const url = await postgresUrlForTest(skip);

  const run = await runProgram(`${EXAMPLE}/main.ts`, { env: { PULSAR_URL: pulsar.serviceUrl, DATABASE_URL: url } });

  const stderr = `connecting to ${pulsar.serviceUrl}\n`;
  expect(run).toEqual({ stdout: textOf(`${EXAMPLE}/expected-output.txt`), stderr, exit: 0 });
});
