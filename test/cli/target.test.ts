// On a terminal, a command names its target before it changes anything.
import pg from 'pg';
import { brokerMessageKey, days, defineHandler, effects, success } from 'pulsework';
import type { PulseworkConfig } from 'pulsework/operations';
import { postgresEffects, postgresWorkflowStore } from 'pulsework/postgres';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { describeTarget } from '../../src/tools/cli/target.js';
import { runCli, type CliSetup } from '../support/fixtures/run-cli.js';
import { startDevBroker, type DevBroker } from '../support/servers/dev-broker.js';
import { define } from '../support/workflow/fleet-tools.js';
import { storeWith } from '../support/workflow/store-with.js';

const order = define('order', async () => undefined);
const book = { name: 'book', source: 'orders', subscription: 'book', handle: () => success() };
const WARNING =
  'warning: --namespace acme/north selects only topics. The stores are still those of the config for public/default.';

let dev: DevBroker;

beforeAll(async () => {
  dev = await startDevBroker();
});
afterAll(() => dev.close());

/** @returns the lines about the target, with `URL` for the broker's address */
async function targetOf(line: string, extra?: CliSetup): Promise<string[]> {
  const store = storeWith(memoryWorkflowStore(), { name: 'south' });
  const config = { handlers: [defineHandler(book)], workflows: { store, definitions: [order] } };
  const env = { PULSAR_URL: dev.serviceUrl, ...extra?.env };
  const { stderr } = await runCli(line.split(' '), { config, tty: true, stdin: 'n\n', ...extra, env });
  return stderr.replaceAll(dev.serviceUrl, 'URL').match(/^(Target:|warning: --namespace).*/gm) ?? [];
}

it.each([
  ['workflows cancel-all order --dry-run', ['Target: broker URL, namespace public/default, database south.']],
  ['workflows pause order', ['Target: broker URL, namespace public/default, database south.']],
  ['dead-letters redrive --dry-run', ['Target: broker URL, namespace public/default, database south.']],
  ['schedules pause order nightly', ['Target: namespace public/default, database south.']],
  ['publish orders --data 1 --dry-run', ['Target: broker URL, namespace public/default.']],
  ['publish orders --data 1 --dry-run --namespace acme/north', ['Target: broker URL, namespace acme/north.']],
  ['workflows delete order a --namespace public/default', ['Target: namespace public/default, database south.']],
  ['workflows list --namespace acme/north', [WARNING]],
  ['workflows list', []],
  ['dead-letters list', []],
  ['workflows pause order --json', []],
  ['migrate --print', []],
])('`%s` prints %j on a terminal', async (line, lines) => {
  expect(await targetOf(line)).toEqual(lines);
});

it('a script gets neither line', async () => {
  expect(await targetOf('workflows delete order a', { tty: false })).toEqual([]);
  expect(await targetOf('workflows list --namespace acme/north', { tty: false })).toEqual([]);
});

it.each([
  'workflows cancel order a --yes',
  'workflows delete-all order --dry-run',
  'schedules delete order nightly --yes',
  'outbox drop --all --yes',
  'dead-letters redrive --all --yes',
  'replay --handler book --since 1h --yes',
  'erase-outcomes --handler book a --yes',
  'migrate',
  'dashboard --port 0',
  'run --no-health',
])('`%s` refuses a foreign namespace before it opens a store', async (line) => {
  const open = vi.fn();
  const store = storeWith(memoryWorkflowStore(), { name: 'south', open });
  const config = {
    namespace: 'acme/south',
    handlers: [defineHandler(book)],
    workflows: { store, definitions: [order] },
  };

  const result = await runCli([...line.split(' '), '--namespace', 'acme/north'], {
    config,
    env: { PULSAR_URL: dev.serviceUrl },
  });

  expect(result.code).toBe(2);
  expect(result.stdout + result.stderr).toContain('the stores of this config belong to acme/south');
  expect(open).not.toHaveBeenCalled();
});

it("PULSEWORK_NAMESPACE counts as the config's namespace", async () => {
  const env = { PULSEWORK_NAMESPACE: 'acme/south' };

  expect(await targetOf('workflows list', { env })).toEqual([]);
  expect(await targetOf('workflows list --namespace acme/north', { env })).toEqual([
    expect.stringContaining('those of the config for acme/south'),
  ]);
});

describe('the target line', () => {
  // These pools never connect.
  const orders = new pg.Pool({ connectionString: 'postgres://ann:s3cret@127.0.0.1:5433/orders?password=s3cret' });
  const books = new pg.Pool({ host: '127.0.0.1', port: 5434, database: 'books', user: 'ann', password: 's3cret' });
  const config: PulseworkConfig = {
    handlers: [
      defineHandler({
        ...book,
        effects: effects({
          key: brokerMessageKey,
          scope: 'inbox',
          store: postgresEffects({ pool: books }),
          ttlMs: days(1),
        }),
      }),
    ],
    workflows: { store: postgresWorkflowStore({ pool: orders }), definitions: [order] },
  };
  const brokerUrl = 'pulsar://127.0.0.1:6650,127.0.0.1:6651';
  const BEGINNING = 'Target: broker pulsar://127.0.0.1:6650,127.0.0.1:6651, namespace public/default';
  const ORDERS = 'database 127.0.0.1:5433/orders (postgres pulsework)';

  it.each([
    ['workflows', `${BEGINNING}, ${ORDERS}.`],
    ['all', `${BEGINNING}, ${ORDERS}, database 127.0.0.1:5434/books (postgres pulsework).`],
  ] as const)('names the databases of %s stores without credentials', (stores, line) => {
    const connection = { brokerUrl, configuredNamespace: undefined };

    expect(describeTarget(config, { changes: true, stores }, connection)).toEqual([line]);
  });

  it.each([
    'pulsar://ann:s3@cret@127.0.0.1:6650,127.0.0.1:6651?token=s3cret',
    'pulsar://127.0.0.1:6650?token=a@s3cret',
    'pulsar://127.0.0.1:6650;token=s3cret',
    'ann:s3cret@127.0.0.1:6650',
  ])('does not print the invalid broker URL %s', (url) => {
    const connection = { brokerUrl: url, configuredNamespace: undefined };

    expect(describeTarget({}, { changes: true, stores: 'none' }, connection)).toEqual([
      'Target: broker with an invalid URL, namespace public/default.',
    ]);
  });

  it.each([
    '"postgres://ann:s3cret@127.0.0.1/orders"',
    ' postgres://ann:s3cret@127.0.0.1/orders',
    'postgres://ann:12/s3cret@127.0.0.1/orders',
    'host=127.0.0.1 password=s3cret dbname=orders',
  ])('does not print the malformed connection string %s', (connectionString) => {
    const store = postgresWorkflowStore({ pool: new pg.Pool({ connectionString }) });
    const malformed = { workflows: { store, definitions: [order] } };
    const connection = { brokerUrl: undefined, configuredNamespace: undefined };

    expect(describeTarget(malformed, { changes: true, stores: 'workflows' }, connection)).toEqual([
      'Target: namespace public/default, database postgres pulsework.',
    ]);
  });
});
