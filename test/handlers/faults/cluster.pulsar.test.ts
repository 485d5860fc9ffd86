// A short run on the two-broker cluster. `npm run campaign -- cluster` covers the other faults and versions.
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeEach, expect, inject, test } from 'vitest';
import { ROOT } from '../../architecture/source-files.js';
import { runFaults } from '../../campaign/cluster/run.js';
import { buildWorker } from '../../campaign/cluster/workers.js';
import { postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { requirePostgres } from '../../support/servers/postgres/required-postgres.js';
import { PulsarCluster } from '../../support/servers/real-pulsar/cluster/pulsar-cluster.js';
import { requireBroker } from '../../support/servers/real-pulsar/required-broker.js';

const TIMEOUT_MS = 900_000;

let cluster: PulsarCluster | undefined;

beforeEach(async ({ skip }) => {
  const { cannotStart } = inject('pulsar');
  requireBroker(cannotStart);
  skip(cannotStart !== undefined, cannotStart);
  cluster ??= await PulsarCluster.start();
}, TIMEOUT_MS);

afterAll(() => cluster?.stop());

test(
  'npm start prints the same output on the embedded broker and on a real cluster',
  { timeout: TIMEOUT_MS },
  async () => {
    const expected = readFileSync(join(ROOT, 'examples/20-order-service/expected-output.txt'), 'utf8');

    expect(await npmStart('')).toBe(expected);
    expect(await npmStart(cluster!.serviceUrl)).toBe(expected);
    expect(await cluster!.admin.call('GET', '/persistent/public/default')).toContainEqual(
      expect.stringContaining('/example-'),
    );
  },
);

test(
  'three workers lose no messages when one broker of the cluster is killed',
  { timeout: TIMEOUT_MS },
  async ({ skip }) => {
    const missing = postgresMissing();
    requirePostgres(missing);
    skip(missing !== undefined, missing);
    const folder = mkdtempSync(join(tmpdir(), 'pulsework-cluster-'));

    const { evidence, violations } = await runFaults({
      cluster: cluster!,
      worker: await buildWorker(),
      faults: [{ kind: 'kill', broker: 0, delayMs: 0 }],
      folder,
    });

    expect(violations, `logs are in ${folder}`).toEqual([]);
    expect(evidence.faults).toMatchObject([{ recoveredAtMs: expect.any(Number) }]);
    expect(evidence.stored['persistent://public/dedup-on/committed']).toHaveLength(evidence.sent);
    rmSync(folder, { recursive: true });
  },
);

async function npmStart(serviceUrl: string): Promise<string> {
  const env = { ...process.env, PULSAR_URL: serviceUrl };
  return (await promisify(execFile)('npm', ['start', '--silent'], { cwd: ROOT, env })).stdout;
}
