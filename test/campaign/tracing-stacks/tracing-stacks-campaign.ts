// `tracing-stacks`: the tracing guide's samples with the real SDKs, each installed beside the packed package.
import { randomUUID } from 'node:crypto';
import { cp, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import pg from 'pg';
import { pack, run } from '../../consumer/consumer-lab.js';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { PulsarAdmin } from '../../support/servers/real-pulsar/pulsar-admin.js';
import { sharedBroker, type SharedBroker } from '../../support/servers/real-pulsar/shared-broker.js';
import type { Campaign, Choices } from '../campaign.js';
import { Collector } from './collector.js';
import { runOrderStory } from './order-story.js';
import { STACKS, type Stack } from './stacks.js';
import { checkStory, isAboutOrder } from './story-checks.js';

const GUIDE = new URL('../../../docs/guides/production/tracing.md', import.meta.url);
const SHOP = fileURLToPath(new URL('shop', import.meta.url));

class TracingStacksCampaign implements Campaign {
  readonly name = 'tracing-stacks';
  readonly says = "follows failing orders through OpenTelemetry's auto-instrumentation, Sentry and Datadog";
  readonly defaultRuns = 1;
  readonly runLimitMs = 1_800_000;
  /** `tarball` tests another build. `folder` keeps the installed SDKs for the next run. */
  readonly choices = { stack: ['all', ...Object.keys(STACKS)], tarball: [], folder: [] };
  readonly #figures: string[] = [];
  #broker: SharedBroker | undefined;
  #postgres: PostgresServer | undefined;
  #temporaryFolder = '';
  #tarball = '';

  async setUp({ tarball }: Choices): Promise<string | undefined> {
    this.#broker = await sharedBroker();
    const missing = postgresMissing() ?? (this.#broker.address === undefined ? this.#broker.cannotStart : undefined);
    if (missing !== undefined) return missing;
    this.#postgres = await PostgresServer.start();
    this.#temporaryFolder = await mkdtemp(join(tmpdir(), 'pulsework-tracing-stacks-'));
    this.#tarball = tarball ? resolve(tarball) : await pack(this.#temporaryFolder);
    return undefined;
  }

  summary(): string {
    return this.#figures.join('; ');
  }

  /** Equal for all seeds. */
  async run(_seed: number, _minutes: number, choices: Choices): Promise<readonly string[]> {
    const violations: string[] = [];
    for (const [name, stack] of Object.entries(STACKS)) {
      if (choices['stack'] !== 'all' && choices['stack'] !== name) continue;
      const folder = resolve(choices['folder'] || this.#temporaryFolder, name);
      await install(stack, folder, this.#tarball);
      const found = await this.#runStack(name, stack, folder).catch((error: unknown) => [String(error)]);
      violations.push(...found.map((violation) => `${name}: ${violation}`));
    }
    return violations;
  }

  async tearDown(): Promise<void> {
    await this.#postgres?.stop();
    await this.#broker?.release();
    if (this.#temporaryFolder !== '') await rm(this.#temporaryFolder, { recursive: true, force: true });
  }

  async #runStack(name: string, stack: Stack, folder: string): Promise<readonly string[]> {
    const address = this.#broker?.address;
    if (address === undefined || this.#postgres === undefined) throw new Error('the campaign is not set up');
    const id = `traced_${randomUUID().slice(0, 8)}`;
    const admin = new PulsarAdmin(address.adminUrl);
    await admin.createNamespace(`public/${id}`);
    const postgresUrl = await createDatabase(this.#postgres.url, id);
    const collector = new Collector(stack, folder);
    const collectorUrl = await collector.listen();
    // Nothing is inherited, so no key or endpoint of this machine reaches an SDK.
    const env = {
      ...stack.env(collectorUrl),
      NAMESPACE: `public/${id}`,
      PULSAR_URL: address.serviceUrl,
      POSTGRES_URL: postgresUrl,
      ALLOWED_PORTS: [collectorUrl, address.serviceUrl, postgresUrl].map((url) => new URL(url).port).join(),
    };
    try {
      const story = await runOrderStory(folder, env, collector.spans);
      const counts = `${collector.spans.length} spans, ${story.idleSpans.length} when idle, ${collector.errors.length} errors`;
      this.#figures.push(
        `${name}: ${story.traceByCustomer.size} orders, ${counts}, ${story.log.filter(isAboutOrder).length} lines`,
      );
      return checkStory(story, collector, stack);
    } finally {
      collector.close();
      await admin.deleteNamespace(`public/${id}`);
    }
  }
}

/** Installs the shop, with the guide's sample as `sdk.mjs`. */
async function install(stack: Stack, folder: string, tarball: string): Promise<void> {
  await mkdir(folder, { recursive: true });
  // In a kept folder, npm would not replace a package that has the same version.
  for (const path of ['package-lock.json', 'node_modules/.package-lock.json', 'node_modules/pulsework']) {
    await rm(join(folder, path), { recursive: true, force: true });
  }
  await writeFile(join(folder, 'package.json'), JSON.stringify({ private: true, type: 'module' }));
  const packages = [tarball, 'pg@8', 'zod@4', `@opentelemetry/api@${stack.api ?? '1.10'}`, ...stack.packages];
  await run(folder, 'npm', 'install', '--ignore-scripts', '--prefer-offline', '--no-audit', '--no-fund', ...packages);
  for (const name of stack.without ?? []) {
    await rm(join(folder, 'node_modules', name), { recursive: true, force: true });
  }
  await cp(SHOP, folder, { recursive: true });
  const blocks = (await readFile(GUIDE, 'utf8')).split(/^```\w*\n/m);
  const sample = blocks.find((block) => block.startsWith(`// ${stack.sample}\n`));
  if (sample === undefined) throw new Error(`the guide has no sample ${stack.sample}`);
  await writeFile(join(folder, 'sdk.mjs'), stack.confine?.(sample) ?? sample);
}

/** @returns its URL */
async function createDatabase(serverUrl: string, name: string): Promise<string> {
  const client = new pg.Client(serverUrl);
  await client.connect();
  try {
    await client.query(`CREATE DATABASE ${name}`);
  } finally {
    await client.end();
  }
  return new URL(name, serverUrl).href;
}

export const tracingStacksCampaign: Campaign = new TracingStacksCampaign();
