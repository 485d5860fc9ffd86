// The main repairs on `pulsework dashboard`, beside two workers on Pulsar and PostgreSQL.
import { randomUUID } from 'node:crypto';
import pg from 'pg';
import { startApplication } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { wire } from 'pulsework/wire';
import { afterAll, expect, vi } from 'vitest';
import { useBrowser } from '../../support/browser.js';
import { callApi } from '../../support/dashboard-api.js';
import { startCli } from '../../support/fixtures/run-cli.js';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';
import { WAIT } from '../charging-service.js';
import { REPAIRS, checkoutApplication } from '../checkout-shop.js';

const browser = useBrowser();

let postgres: Promise<PostgresServer> | undefined;
afterAll(async () => (await postgres)?.stop());

test.for(Object.entries(REPAIRS))('%s', async ([, repair], { pulsar, skip, onTestFinished }) => {
  skip(postgresMissing() !== undefined, postgresMissing());
  const { url } = await (postgres ??= PostgresServer.start());
  const { serviceUrl } = pulsar;
  const schema = `shop_${randomUUID().slice(0, 8)}`;
  const namespace = `public/${schema}`;
  await pulsar.admin.createNamespace(namespace);
  const pool = new pg.Pool({ connectionString: url });
  onTestFinished(() => pool.end().then(() => pulsar.admin.deleteNamespace(namespace)));
  const { providers, config, definitions } = checkoutApplication();
  const createConfig = () => ({
    ...config,
    namespace,
    workflows: { store: postgresWorkflowStore({ pool, schema }), definitions, scanIntervalMs: 500 },
  });
  const startWorker = async () => {
    const { runtime, workflows } = await startApplication(createConfig(), wire({ serviceUrl }));
    onTestFinished(async () => {
      await runtime.close();
    });
    return workflows!;
  };
  const workflows = await startWorker();
  await startWorker();
  const command = startCli(['dashboard', '--port', '0'], { env: { PULSAR_URL: serviceUrl }, config: createConfig() });
  onTestFinished(async () => {
    command.signal();
    await command.done;
  });
  const board = { signInUrl: await vi.waitUntil(() => /(?<=Dashboard at )\S+/.exec(command.output.stdout)?.[0], WAIT) };
  await expect.poll(() => callApi(board, 'workflows'), WAIT).toMatchObject({ status: 200 });

  await repair({ providers, workflows }, (path) => browser.open({ skip, onTestFinished }, board, path));
});
