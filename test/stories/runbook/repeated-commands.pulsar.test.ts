// Operators paste a repair twice, at the same time, or too late. Three workers run on Pulsar and PostgreSQL, with a codec.
import { randomUUID } from 'node:crypto';
import { PassThrough } from 'node:stream';
import pg from 'pg';
import { consoleLogger } from 'pulsework';
import { startApplication } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { wire } from 'pulsework/wire';
import { afterAll, expect, type TestContext } from 'vitest';
import { startCli, type CliSetup } from '../../support/fixtures/run-cli.js';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { test, type SharedPulsar } from '../../support/servers/real-pulsar/integration-test.js';
import { stuckRefunds } from '../../support/workflow/stuck-refunds.js';
import { testCodec } from '../../support/workflow/test-codec.js';

const WAIT = { timeout: 60_000, interval: 50 };
const REFUNDED = ['reserve', 'charge', 'refund', 'release'];
const MARKED = ['reserve', 'charge', 'release'];

let postgres: Promise<PostgresServer> | undefined;
afterAll(async () => (await postgres)?.stop());

async function openShop(pulsar: SharedPulsar, { skip, onTestFinished }: Pick<TestContext, 'skip' | 'onTestFinished'>) {
  skip(postgresMissing() !== undefined, postgresMissing());
  const { url } = await (postgres ??= PostgresServer.start());
  const { serviceUrl } = pulsar;
  const schema = `shop_${randomUUID().slice(0, 8)}`;
  const namespace = `public/${schema}`;
  await pulsar.admin.createNamespace(namespace);
  const pool = new pg.Pool({ connectionString: url, max: 30 });
  onTestFinished(() => pool.end().then(() => pulsar.admin.deleteNamespace(namespace)));
  const { ledger, order, refunder } = stuckRefunds();
  const createConfig = () => ({
    namespace,
    handlers: [refunder],
    workflows: { store: postgresWorkflowStore({ pool, schema }), definitions: [order], scanIntervalMs: 500 },
    workflowCodec: testCodec(),
    logger: consoleLogger({ level: 'silent' }),
  });
  const startWorker = async () => {
    const { runtime, workflows } = await startApplication(createConfig(), wire({ serviceUrl }));
    onTestFinished(async () => {
      await runtime.close();
    });
    return workflows!;
  };
  const [workflows] = await Promise.all([startWorker(), startWorker(), startWorker()]);
  const start = (line: string, setup?: CliSetup) =>
    startCli(['workflows', ...line.split(' ')], { config: createConfig(), env: { PULSAR_URL: serviceUrl }, ...setup });
  const reaches = (id: string, status: string) =>
    expect.poll(async () => (await workflows.describe(order, id))?.status, WAIT).toBe(status);
  return {
    ledger,
    workflows,
    reaches,
    target: `Target: broker ${serviceUrl}, namespace ${namespace}, database ${new URL(url).host}${new URL(url).pathname} (postgres ${schema}).`,
    run: (line: string, setup?: CliSetup) => start(line, setup).done,
    /** Every service works again when this returns, so a restarted order would ship. */
    makeStuck: async (...ids: readonly string[]) => {
      ledger.down.add('ship').add('refund');
      for (const id of ids) await workflows.start(order, { id, input: null });
      for (const id of ids) await reaches(id, 'stuck');
      ledger.down.clear();
    },
    /** Makes `change` while the question is open, and then agrees. */
    confirmAfter: async (line: string, change: () => Promise<unknown>) => {
      const stdin = new PassThrough();
      const command = start(line, { tty: true, stdin });
      await expect.poll(() => command.output.stderr, WAIT).toContain('[y/N]');
      await change();
      stdin.end('y\n');
      return command.done;
    },
  };
}

test('`resume-all` refunds each order once, and restarts none', async ({ pulsar, skip, onTestFinished }) => {
  const { ledger, run, makeStuck, reaches, confirmAfter, target } = await openShop(pulsar, { skip, onTestFinished });
  const ids = ['plain', 'scoped', 'remote'].flatMap((plan) => [1, 2, 3, 4].map((n) => `${plan}-${n}`));
  await makeStuck(...ids, 'plain-paused');
  await run('pause order plain-paused');
  expect((await run('resume-all order --dry-run', { tty: true })).stderr.split('\n')[0]).toBe(target);

  const late = await confirmAfter('resume-all order', async () => {
    await Promise.all([run('resume-all order --yes'), run('resume-all order --yes')]);
    for (const id of ids) await reaches(id, 'failed');
  });
  const repeat = await run('resume-all order --yes');

  const refusal = late.stderr.split('\n').find((line) => line.includes('has already ended')) ?? '';
  expect([late.code, ids.filter((id) => refusal.includes(id))]).toEqual([1, ids]);
  expect(repeat).toMatchObject({ code: 0, stderr: expect.stringContaining('No workflows to resume.') });
  for (const id of ids) expect(ledger.of(id), id).toEqual(REFUNDED);
  expect(ledger.of('plain-paused')).toEqual(['reserve', 'charge']);
});

test('`mark-done` succeeds once, and never beside a refund', async ({ pulsar, skip, onTestFinished }) => {
  const { ledger, run, makeStuck, reaches, confirmAfter } = await openShop(pulsar, { skip, onTestFinished });
  await makeStuck('plain', 'remote', 'plain-late');

  for (const id of ['plain', 'remote']) {
    const paste = async () => (await run(`mark-done order ${id} charge --yes`)).code;
    expect(new Set(await Promise.all([paste(), paste()]))).toEqual(new Set([0, 1]));
    await reaches(id, 'failed');
    expect(await paste()).toBe(1);
    expect(ledger.of(id)).toEqual(MARKED);
  }
  const late = await confirmAfter('mark-done order plain-late charge', async () => {
    await run('resume order plain-late');
    await reaches('plain-late', 'failed');
  });

  expect(late).toMatchObject({ code: 1, stderr: expect.stringContaining('has already ended') });
  expect(ledger.of('plain-late')).toEqual(REFUNDED);
});

test('`cancel` refunds once, and warns before it can abort a cleanup', async ({ pulsar, skip, onTestFinished }) => {
  const { ledger, workflows, run, reaches, confirmAfter } = await openShop(pulsar, { skip, onTestFinished });
  ledger.down.clear();
  const waitsFor = (id: string, name: string) =>
    expect.poll(async () => (await workflows.describe('order', id))?.waits, WAIT).toMatchObject([{ name }]);
  for (const id of ['waiting-1', 'waiting-2', 'loan']) await workflows.start('order', { id, input: null });
  await Promise.all([waitsFor('waiting-1', 'packed'), waitsFor('waiting-2', 'packed'), waitsFor('loan', 'due')]);

  await confirmAfter('cancel order waiting-1', async () => {
    await Promise.all([run('cancel order waiting-1 --yes'), run('cancel order waiting-1 --yes')]);
    await reaches('waiting-1', 'cancelled');
  });
  await confirmAfter('cancel order waiting-2 --terminate', async () => {
    await Promise.all([1, 2].map(() => run('cancel order waiting-2 --terminate --yes')));
    await reaches('waiting-2', 'terminated');
  });
  await run('cancel order loan --yes');
  await waitsFor('loan', 'returned');
  const repeated = await run('cancel order loan --yes');
  const forced = await run('cancel order loan --force', { tty: true, stdin: 'n\n' });
  await run('signal order loan returned');
  await reaches('loan', 'cancelled');

  expect(repeated.stdout + repeated.stderr).toContain('The cleanup continues.');
  expect(forced.stderr).toMatch(/can abort the cleanup.*\nCancel workflow/);
  expect(ledger.of('waiting-1')).toEqual(REFUNDED);
  expect(ledger.of('waiting-2')).toEqual(['reserve', 'charge']);
  expect(ledger.of('loan')).toEqual(['reserve', 'refund', 'release']);
});
