// Runs the commands of the runbook as they are printed, on Pulsar and PostgreSQL.
import { execFile, spawnSync } from 'node:child_process';
import { createHash, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join as joinPath } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';
import { promisify } from 'node:util';
import pg from 'pg';
import {
  consoleLogger,
  defineHandler,
  hours,
  idempotent,
  poison,
  retryAfter,
  success,
  topic,
  type Delivery,
} from 'pulsework';
import { startApplication, type PulseworkConfig } from 'pulsework/operations';
import { postgresEffects, postgresIdempotencyStore, postgresWorkflowStore } from 'pulsework/postgres';
import { wire } from 'pulsework/wire';
import { defineWorkflow, signalOn, startOn, type WorkflowsOptions } from 'pulsework/workflow';
import { afterAll, expect as assert, type TestContext } from 'vitest';
import { z } from 'zod';
import { startCli } from '../../support/fixtures/run-cli.js';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { test } from '../../support/servers/real-pulsar/integration-test.js';
import { billingService } from '../support/billing.js';
import { SETTLED, chargingService, priced, sessions, unplugs } from '../support/charging.js';
import { INCIDENTS, loadRecipe, sqlOf } from '../support/runbook-commands.js';

const WAIT = { timeout: 60_000 };
/** What a repair may take, however many runs it concerns. */
const MAX_COMMANDS = 6;
const documents = topic<string>('documents', { producer: { batching: true } });
const indexed = topic<string>('indexed');

const mails = topic<string>('mails');
const range = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, at) => `s-${from + at}`);
const each = <T>(ids: readonly string[], value: T) => Object.fromEntries(ids.map((id) => [id, value]));

let postgres: Promise<PostgresServer> | undefined;
afterAll(async () => (await postgres)?.stop());

/** A namespace, a database and an operator's terminal. */
class Site {
  readonly pool: pg.Pool;
  /** The runbook's commands that have yet to run. */
  readonly commands: string[];
  readonly env: Record<string, string>;
  /** The output of each `pulsework` that a shell has run. */
  readonly shellOutputs: string[] = [];
  readonly #onFinished: TestContext['onTestFinished'];
  #config: PulseworkConfig = {};

  constructor(env: Record<string, string>, commands: string[], onFinished: TestContext['onTestFinished']) {
    this.pool = new pg.Pool({ connectionString: env['DATABASE_URL'] });
    this.commands = commands;
    this.env = env;
    this.#onFinished = onFinished;
    onFinished(() => this.pool.end());
  }

  async deploy(handlers: PulseworkConfig['handlers'], ...definitions: WorkflowsOptions['definitions']) {
    const store = postgresWorkflowStore({ pool: this.pool });
    this.#config = {
      handlers,
      workflows: definitions.length === 0 ? undefined : { store, definitions, scanIntervalMs: 500 },
      namespace: this.env['PULSEWORK_NAMESPACE'],
      status: true,
      logger: consoleLogger({ level: 'silent' }),
    };
    const { runtime, workflows } = await startApplication(this.#config, wire({ serviceUrl: this.env['PULSAR_URL']! }));
    this.#onFinished(async () => {
      await runtime.close();
    });
    return { runtime, workflows: workflows! };
  }

  start(line: string, cwd = tmpdir()) {
    const words = line.replace(/^pulsework /, '').replaceAll(/"\$(\w+)"/g, (_, name: string) => this.env[name]!);
    return startCli(words.split(' '), { config: this.#config, env: this.env, cwd });
  }

  readonly run = async (line: string, code = 0) => {
    const { stdout, stderr, ...result } = await this.start(line).done;
    assert(result.code, `${line}\n${stdout}${stderr}`).toBe(code);
    return stdout + stderr;
  };

  readonly next = (code = 0) => this.run(this.commands.shift()!, code);

  /** Opens a real shell in an empty folder. Its `pulsework` passes each call to this process, which has the config. */
  async openShell() {
    const server = createServer((socket) =>
      createInterface(socket).once('line', (line) => {
        void this.start(line, cwd).done.then(({ code, stdout, stderr }) => {
          this.shellOutputs.push(stdout + stderr);
          socket.end(`${code}\n${code === 0 ? stdout : stderr}`);
        });
      }),
    );
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const cwd = await mkdtemp(joinPath(tmpdir(), 'runbook-'));
    this.#onFinished(() => rm(cwd, { recursive: true }).finally(() => server.close()));
    const program = `#!/usr/bin/env bash
exec 3<>/dev/tcp/127.0.0.1/${(server.address() as AddressInfo).port}
echo "$*" >&3; read -r code <&3; cat <&3 >&$((code ? 2 : 1)); exit "$code"`;
    await writeFile(joinPath(cwd, 'pulsework'), program, { mode: 0o755 });
    const env = { PATH: `${cwd}:${process.env['PATH']}`, ...this.env };
    return (line: string) => promisify(execFile)('bash', ['-o', 'pipefail', '-c', line], { cwd, env });
  }

  /** A replay skips the messages that the workers have not acknowledged. */
  async backlog(): Promise<number> {
    const { PULSAR_ADMIN_URL: url, PULSEWORK_NAMESPACE: namespace } = this.env;
    const get = async (path: string) => (await fetch(`${url}/admin/v2/persistent/${path}`)).json();
    const names = ((await get(namespace!)) as string[]).filter((name) => /\/[a-z]+(-partition-\d+)?$/.test(name));
    const stats = (await Promise.all(names.map((name) => get(`${name.split('//')[1]}/stats`)))) as {
      subscriptions: Record<string, { msgBacklog: number }>;
    }[];
    return stats
      .flatMap(({ subscriptions }) => Object.values(subscriptions))
      .reduce((sum, { msgBacklog }) => sum + msgBacklog, 0);
  }

  /** Every row of every table, with the payloads of recorded messages decoded. */
  async dump(): Promise<string> {
    const { rows } = await this.pool.query<{ text: string }>(
      `SELECT schema_to_xml('pulsework', false, false, '')::text AS text`,
    );
    return rows[0]!.text.replaceAll(/(?<="payload":")[\w+/=]+/g, (text) => Buffer.from(text, 'base64').toString());
  }
}

const playedHeadings: string[] = [];

/** The story must run every command under these headings. */
function incident(
  title: string,
  headings: readonly string[],
  story: (site: Site, expect: TestContext['expect'], skip: TestContext['skip']) => Promise<void>,
) {
  playedHeadings.push(...headings);
  test(title, { timeout: 240_000 }, async ({ pulsar, expect, skip, onTestFinished }) => {
    skip(postgresMissing() !== undefined, postgresMissing());
    const name = `runbook_${randomUUID().slice(0, 8)}`;
    const url = new URL((await (postgres ??= PostgresServer.start())).url);
    const administrator = new pg.Pool({ connectionString: url.href });
    await administrator.query(`CREATE DATABASE ${name}`);
    await administrator.end();
    url.pathname = name;
    await pulsar.admin.createNamespace(`public/${name}`);
    onTestFinished(() => pulsar.admin.deleteNamespace(`public/${name}`));
    const env = {
      PULSAR_URL: pulsar.serviceUrl,
      PULSAR_ADMIN_URL: pulsar.address.adminUrl,
      PULSEWORK_NAMESPACE: `public/${name}`,
      DATABASE_URL: url.href,
    };
    const site = new Site(
      env,
      headings.flatMap((heading) => INCIDENTS.get(heading)!),
      onTestFinished,
    );

    await story(site, expect, skip);

    expect(site.commands).toEqual([]);
  });
}

async function deployCharging(
  site: Site,
  handlers: NonNullable<PulseworkConfig['handlers']> = [],
  ...others: WorkflowsOptions['definitions']
) {
  const service = chargingService(postgresIdempotencyStore({ pool: site.pool }));
  const { runtime, workflows } = await site.deploy([service.pricing, ...handlers], service.settle, ...others);
  return {
    ...service,
    workflows,
    plug: (ids: string[], customer = '7') =>
      Promise.all(ids.map((id) => runtime.publisher(sessions).publish({ id, customer, cents: 100 }, { key: id }))),
    unplug: (ids: string[]) => Promise.all(ids.map((id) => runtime.publisher(unplugs).publish(id, { key: id }))),
    countOf: async (status: 'completed' | 'cancelled') => (await workflows.list({ name: 'settle', status })).length,
  };
}

function application(pool: pg.Pool) {
  const state = {
    isFixed: false,
    isDown: false,
    index: new Map<string, boolean>(),
    audited: 0,
    outputs: 0,
    ingested: 0,
  };
  const store = postgresIdempotencyStore({ pool });
  const index = defineHandler({
    name: 'index',
    source: documents,
    subscription: 'index',
    retryTopic: true,
    idempotent: idempotent(documents, { scope: 'documents', store, key: ({ payload }) => payload, ttlMs: hours(24) }),
    handle({ payload }) {
      if (state.isDown) return retryAfter(hours(1));
      state.index.set(payload, state.isFixed);
      return success(indexed.message(payload));
    },
  });
  const outputIds = new Set<unknown>();
  const counters = [
    defineHandler({
      name: 'audit',
      source: documents,
      subscription: 'audit',
      handle() {
        state.audited += 1;
        return success();
      },
    }),
    // A suppressed message publishes its recorded output again, with the same id.
    defineHandler({
      name: 'outputs',
      source: indexed,
      subscription: 'outputs',
      handle({ properties }) {
        state.outputs = outputIds.add(properties['pulsework-message-id']).size;
        return success();
      },
    }),
  ];
  const ingest = defineWorkflow({
    name: 'ingest',
    version: 1,
    input: z.string(),
    triggers: [startOn(documents, { id: ({ payload }) => payload })],
    run: async (flow, id) =>
      id === 'wait'
        ? flow.signal('go')
        : flow.step('extract', () => {
            if (state.isDown) return retryAfter(hours(1));
            return id === 'doc-0' && !state.isFixed ? poison('bug') : ++state.ingested;
          }),
  });
  return { state, handlers: [index, ...counters], ingest };
}

test('every selected incident of the runbook has a story, and at most five commands', ({ expect }) => {
  expect(playedHeadings.toSorted()).toEqual([...INCIDENTS.keys()].toSorted());
  expect([...INCIDENTS].filter(([, commands]) => commands.length > 5)).toEqual([]);
});

incident(
  'the runbook repairs 20 of 20 documents, and no other subscription sees them again',
  [
    'Find a message',
    'Reprocess messages after a bad deploy',
    'Run waiting retries now',
    'Pause workflows while you fix a bug',
    'Retry failed workflows',
  ],
  async (site, expect) => {
    const { run, next } = site;
    const { state, handlers, ingest } = application(site.pool);
    const { runtime, workflows } = await site.deploy(handlers, ingest);
    const publish = (key: string) => runtime.publisher(documents).publish(key, { key });
    site.env['SINCE'] = new Date(Date.now() - 1_000).toISOString();
    await Promise.all(Array.from({ length: 20 }, (_, n) => publish(`doc-${n}`)));
    await expect.poll(() => state, WAIT).toMatchObject({ audited: 20, outputs: 20, ingested: 19 });
    await expect.poll(() => run('find doc-7'), WAIT).not.toMatch(/waiting|running/);

    site.env['UNTIL'] = new Date().toISOString();
    expect(await next()).toMatch(/ingest doc-7: completed.*index +acknowledged/s);
    state.isFixed = true;
    expect(await run('replay --handler index --since 1h --yes', 1)).toContain('20 suppressed');
    expect(await next()).toContain('Would replay 20 messages');
    const replay = site.commands.shift()!;
    expect(await run(replay)).toContain('Replayed 20 of 20');
    expect(await run(replay, 1)).toContain('Replayed 0 of 20: 20 suppressed');
    expect([...state.index.values()].filter(Boolean)).toHaveLength(20);
    await expect.poll(() => state, WAIT).toMatchObject({ audited: 20, outputs: 40, ingested: 19 });

    state.isDown = true;
    await publish('late');
    await expect.poll(() => run('find late'), WAIT).toMatch(/index +retrying/);
    await expect.poll(() => run('workflows run-retries ingest --dry-run'), WAIT).toContain('attempt 2');
    state.isDown = false;
    expect(await run('status')).toMatch(/^index .* 1 +0$/m);
    for (const text of ['1 retry is waiting', '1 retry is due', 'backoff of 1 workflow']) {
      expect(await next()).toContain(text);
    }
    await expect.poll(() => state, WAIT).toMatchObject({ outputs: 41, ingested: 20 });
    await expect.poll(() => run('retries list'), WAIT).toContain('0 retries');

    for (const text of ['Stored the pause', 'Stored the unpause', 'doc-0', 'Retried 1 workflow']) {
      expect(await next()).toContain(text);
    }
    await expect.poll(() => state, WAIT).toMatchObject({ audited: 21, ingested: 21 });

    const trigger = runtime.health().find(({ handler }) => handler.endsWith(':documents'))!.handler;
    for (const [code, text] of ['Replayed 1 of 1', '1 suppressed'].entries()) {
      expect(
        await run(`replay --handler ${trigger} --since 1h --key doc-7 --again --replay-id r1 --yes`, code),
      ).toContain(text);
      expect(await workflows.handle('ingest', 'doc-7').result()).toBe(22);
    }
    const waiting = await workflows.start('ingest', { id: 'wait', input: 'wait' });
    await workflows.signal('ingest', 'fork', 'go', 'early');
    await waiting.terminate();
    expect(await (await waiting.fork({ id: 'fork' })).result()).toBe('early');
  },
);

const CORRECT_CHARGES = 'Correct wrong charges';
const CORRECT_WORKFLOWS = 'Replace workflows that have a wrong input';

function skipWithoutJq(skip: TestContext['skip']): void {
  skip(spawnSync('jq', ['--version']).status !== 0, 'jq is not installed');
}

/** The orders cost different amounts, and no price is 999. */
async function deployBilling(site: Site, orders: number, skip: TestContext['skip']) {
  skipWithoutJq(skip);
  const ids = range(1, orders);
  const owed = Object.fromEntries(ids.map((id, at) => [id, 1_200 + at]));
  const { pricing, bugs: pricingBugs } = chargingService(postgresIdempotencyStore({ pool: site.pool }));
  const billing = billingService(owed);
  const { runtime } = await site.deploy([pricing], ...billing.definitions);
  site.env['SINCE'] = new Date(Date.now() - 1_000).toISOString();
  const order = (id: string) =>
    runtime.publisher(sessions).publish({ id, customer: id, cents: owed[id]! }, { key: id });
  return {
    ...billing,
    ids,
    owed,
    pricingBugs,
    shell: await site.openShell(),
    placeOrders: () => Promise.all(ids.map(order)),
    countOf: async (status: string) => Number(await site.run(`workflows list settle --status ${status} --count`)),
  };
}

incident(
  'after a step charged wrong amounts in 300 finished workflows with children, each customer has paid what they owed, for one delivery',
  [CORRECT_CHARGES],
  async (site, expect, skip) => {
    const { bugs, paid, deliveries, ids, owed, shell, placeOrders, countOf } = await deployBilling(site, 300, skip);
    bugs.surchargeOf = (id) => (owed[id]! % 3 === 0 ? -200 : 900);
    await placeOrders();
    await expect.poll(() => countOf('completed'), WAIT).toBe(300);
    expect(ids.filter((id) => paid[id] === owed[id])).toEqual([]);

    expect(site.commands.length).toBeLessThanOrEqual(MAX_COMMANDS);
    for (const command of site.commands.splice(0, 4)) await shell(command);
    expect(site.shellOutputs.slice(1)).toEqual(['Would start 300 workflows.\n', 'Started 300 workflows.\n']);

    const count = site.commands.shift()!;
    await expect.poll(() => site.run(count), WAIT).toBe('300\n');
    expect({ paid, deliveries }).toEqual({ paid: owed, deliveries: each(ids, 1) });
  },
);

incident(
  'after a bad release mishandled the last hour, each customer has paid what they owed, for one delivery',
  [],
  async (site, expect, skip) => {
    const service = await deployBilling(site, 15, skip);
    const { bugs, pricingBugs, paid, deliveries, ids, owed, shell, countOf } = service;
    const [exportHistories, readAmounts, , startCorrections, count] = INCIDENTS.get(CORRECT_CHARGES)!;
    pricingBugs.mispricedIds = new Set(range(1, 10));
    bugs.unpackableIds = new Set(range(1, 2));
    await service.placeOrders();
    await expect
      .poll(async () => [await countOf('completed'), await countOf('failed'), await site.backlog()], WAIT)
      .toEqual([13, 2, 0]);
    pricingBugs.mispricedIds.clear();
    bugs.unpackableIds.clear();
    expect(paid).toMatchObject(each(range(1, 10), 999));

    for (const command of INCIDENTS.get(CORRECT_WORKFLOWS)!.slice(0, 2)) await site.run(command);
    for (const command of [exportHistories, readAmounts, startCorrections]) await shell(command!);
    await expect.poll(() => site.run(count!), WAIT).toBe('13\n');
    await site.run('workflows retry-all settle --yes');
    await expect.poll(() => countOf('completed'), WAIT).toBe(15);
    for (const command of [exportHistories, readAmounts]) await shell(command!);
    expect((await shell(startCorrections!)).stdout).toBe('Started 2 workflows. Skipped 13 ids that exist.\n');

    await expect.poll(() => site.run(count!), WAIT).toBe('15\n');
    expect({ paid, deliveries }).toEqual({ paid: owed, deliveries: each(ids, 1) });
  },
);

/** 20 of 30 quotes have a wrong price, and some of both kinds wait for their approval. */
async function deployWrongQuotes(site: Site, expect: TestContext['expect']) {
  const approvals = topic<string>('approvals');
  const changes: Record<string, string[]> = {};
  const note = (id: string, change: string) => void (changes[id] ??= []).push(change);
  const { bugs, pricing, pricedIds } = chargingService(postgresIdempotencyStore({ pool: site.pool }));
  const quote = defineWorkflow({
    name: 'quote',
    version: 1,
    input: z.object({ id: z.string(), customer: z.string(), cents: z.number() }),
    triggers: [
      startOn(priced, { id: ({ payload }) => payload.id }),
      signalOn(approvals, { signal: 'approved', id: ({ payload }) => payload }),
    ],
    async run(flow, { id, cents }) {
      await flow.step('save', () => note(id, `save ${cents}`), { compensate: () => note(id, 'withdraw') });
      await flow.signal('approved');
      await flow.step('approve', () => note(id, 'approve'));
    },
  });
  const { runtime, workflows } = await site.deploy([pricing], quote);
  const approve = (ids: string[]) =>
    Promise.all(ids.map((id) => runtime.publisher(approvals).publish(id, { key: id })));
  const completed = () => workflows.list({ name: 'quote', status: 'completed' });
  const wrongOpen = range(1, 8);
  const wrong = range(9, 20);
  const right = range(21, 25);
  const rightOpen = range(26, 30);
  bugs.mispricedIds = new Set([...wrong, ...wrongOpen]);
  await Promise.all(
    range(1, 30).map((id) => runtime.publisher(sessions).publish({ id, customer: '7', cents: 100 }, { key: id })),
  );
  await approve([...wrong, ...right]);
  await expect.poll(completed, WAIT).toHaveLength(17);
  await expect.poll(() => Object.keys(changes), WAIT).toHaveLength(30);
  await expect.poll(() => site.backlog(), WAIT).toBe(0);
  bugs.mispricedIds.clear();

  const expectCorrected = async () => {
    await approve([...wrongOpen, ...rightOpen]);

    await expect.poll(completed, WAIT).toHaveLength(30);
    const approved = ['save 100', 'approve'];
    expect(changes).toEqual({
      ...each(wrong, ['save 999', 'approve', ...approved]),
      ...each(wrongOpen, ['save 999', 'withdraw', ...approved]),
      ...each([...right, ...rightOpen], approved),
    });
  };
  return { wrongIds: [...wrongOpen, ...wrong], pricedIds, expectCorrected };
}

incident(
  '20 of 20 mispriced quotes are corrected, and the 10 right ones run once',
  [CORRECT_WORKFLOWS],
  async (site, expect) => {
    const { expectCorrected } = await deployWrongQuotes(site, expect);

    expect(await site.next()).toContain('pricing feeds the trigger "quote, from priced"');
    expect(await site.next()).toMatch(
      /30 starts ignored.*ignores 20 starts.*Next: .*quote:priced .*--newest --replace/s,
    );
    await expect.poll(() => site.backlog(), WAIT).toBe(0);
    const counts = '0 runs started, 20 runs replaced, 40 starts ignored, 12 signals needed';
    expect(await site.next()).toContain(counts);
    const replaced = await site.next();
    expect(replaced).toContain(counts);
    expect(await site.run(`${/^Next: (.*)/m.exec(replaced)![1]} --dry-run`)).toContain('Would replay 12 messages');
    expect(await site.next()).toContain('Replayed 12 of 12');

    await expectCorrected();
  },
);

incident(
  '20 wrong keys are corrected, and the other keys are not replayed',
  ['Reprocess only the wrong keys'],
  async (site, expect) => {
    const { wrongIds, pricedIds, expectCorrected } = await deployWrongQuotes(site, expect);
    const shell = await site.openShell();
    await shell(`printf '%s\\n' ${wrongIds.join(' ')} > wrong-keys.txt`);
    const commands = site.commands.splice(0);

    for (const command of commands) await shell(command);
    for (let next; (next = /^Next: (.*)/m.exec(site.shellOutputs.at(-1)!)?.[1]);) {
      expect(commands.push(next)).toBeLessThanOrEqual(MAX_COMMANDS);
      await expect.poll(() => site.backlog(), WAIT).toBe(0);
      await shell(`${next} --yes`);
    }

    expect(commands.map((command) => command.split(' --key ').length - 1)).toEqual([0, 0, 0, 20, 0]);
    expect(pricedIds.slice(30).toSorted()).toEqual(wrongIds.toSorted());
    await expectCorrected();
  },
);

incident(
  '20 unpaid orders are charged the right price once, while their payments keep arriving',
  ['Correct orders that are still unpaid'],
  async (site, expect, skip) => {
    skipWithoutJq(skip);
    const payments = topic<string>('payments');
    const charges: Record<string, number[]> = {};
    const { bugs, pricing } = chargingService(postgresIdempotencyStore({ pool: site.pool }));
    const checkout = defineWorkflow({
      name: 'checkout',
      version: 1,
      input: z.object({ id: z.string(), customer: z.string(), cents: z.number() }),
      triggers: [
        startOn(priced, { id: ({ payload }) => payload.id }),
        signalOn(payments, { signal: 'paid', id: ({ payload }) => payload }),
      ],
      async run(flow, { id, cents }) {
        await flow.signal('paid');
        await flow.step('charge', () => void (charges[id] ??= []).push(cents));
      },
    });
    const { runtime, workflows } = await site.deploy([pricing], checkout);
    const pay = (ids: string[]) => Promise.all(ids.map((id) => runtime.publisher(payments).publish(id, { key: id })));
    const waitingFor = async (price: number) =>
      (await workflows.list({ name: 'checkout', status: 'running' })).filter(
        ({ input, waits }) => (input as { cents: number }).cents === price && waits[0]?.name === 'paid',
      );
    const paidEarlier = range(21, 25);
    const unpaid = range(1, 20);
    site.env['SINCE'] = new Date(Date.now() - 1_000).toISOString();
    bugs.mispricedIds = new Set(range(1, 25));
    await Promise.all(
      range(1, 25).map((id) => runtime.publisher(sessions).publish({ id, customer: '7', cents: 100 }, { key: id })),
    );
    await pay(paidEarlier);
    await expect.poll(() => Object.keys(charges), WAIT).toHaveLength(5);
    await expect.poll(() => waitingFor(999), WAIT).toHaveLength(20);
    await expect.poll(() => site.backlog(), WAIT).toBe(0);
    bugs.mispricedIds.clear();
    const shell = await site.openShell();

    await shell(site.commands.shift()!);
    await pay(range(1, 5));
    await shell(site.commands.shift()!);
    await pay(range(6, 10));
    await shell(site.commands.shift()!);
    // Only the payments are left.
    await expect.poll(() => site.backlog(), WAIT).toBe(10);
    await Promise.all([shell(site.commands.shift()!), pay(range(11, 15))]);
    await expect.poll(() => waitingFor(100), WAIT).toHaveLength(20);
    await Promise.all([shell(site.commands.shift()!), pay(range(16, 20))]);

    await expect.poll(() => workflows.list({ name: 'checkout', status: 'completed' }), WAIT).toHaveLength(25);
    expect(charges).toEqual({ ...each(paidEarlier, [999]), ...each(unpaid, [100]) });
  },
);

incident('the command that an interrupted replay prints sends no mail twice', [], async (site, expect) => {
  const batched = topic<string>('mails', { producer: { batching: true } });
  const { PULSAR_ADMIN_URL: url, PULSEWORK_NAMESPACE: namespace } = site.env;
  const request = { method: 'PUT', headers: { 'content-type': 'application/json' }, body: '3' };
  expect((await fetch(`${url}/admin/v2/persistent/${namespace}/mails/partitions`, request)).ok).toBe(true);
  const sent: string[] = [];
  const handle = ({ payload }: Delivery<string>) => {
    if (sent.push(payload) === 1_450) first.signal();
    return success();
  };
  const { runtime } = await site.deploy([
    defineHandler({ name: 'notify', source: batched, subscription: 'notify', handle }),
  ]);
  await Promise.all(range(1, 1_000).map((key) => runtime.publisher(batched).publish(key, { key })));
  await expect.poll(() => site.backlog(), WAIT).toBe(0);

  const first = site.start('replay --handler notify --since 1h --again --yes');
  const { code, stderr } = await first.done;
  expect([code, sent.length < 2_000]).toEqual([130, true]);
  await site.run(`${/^Next: (.*)/m.exec(stderr)![1]} --yes`);

  expect(sent.slice(1_000).toSorted()).toEqual(range(1, 1_000).toSorted());
});

incident(
  '20 of 20 workflows with garbled text index the right text, and later ones run once',
  ['Rerun a step in completed workflows'],
  async (site, expect) => {
    const work: Record<string, string[]> = {};
    const note = (id: string, entry: string) => void (work[id] ??= []).push(entry);
    let text = 'garbled';
    const ingest = defineWorkflow({
      name: 'ingest',
      version: 1,
      input: z.string(),
      async run(flow, id) {
        await flow.step('store', () => note(id, 'store'));
        const extracted = await flow.step('extract', () => text);
        await flow.signal('reviewed');
        await flow.step('index', () => note(id, extracted));
      },
    });
    const { workflows } = await site.deploy([], ingest);
    const upload = (ids: string[]) =>
      Promise.all(ids.map((id) => workflows.signalWithStart('ingest', { id, input: id, signal: 'reviewed' })));
    const completed = () => workflows.list({ name: 'ingest', status: 'completed' });
    const ids = Array.from({ length: 25 }, (_, at) => `doc-${at}`);
    const wrong = ids.slice(0, 20);
    const right = ids.slice(20);
    await upload(wrong);
    await expect.poll(completed, WAIT).toHaveLength(20);
    text = 'right';
    site.env['FIXED'] = new Date().toISOString();
    expect(await site.next()).toContain('result of step "extract": "garbled"');
    await upload(right);
    await expect.poll(completed, WAIT).toHaveLength(25);

    for (const output of ['20 workflows', 'Forked 20 workflows']) expect(await site.next()).toContain(output);

    await expect.poll(completed, WAIT).toHaveLength(45);
    expect(work).toEqual({ ...each(wrong, ['store', 'garbled', 'right']), ...each(right, ['store', 'right']) });
  },
);

incident(
  'status shows a backlog and stuck workflows, and their work is then done once',
  ['Find out why a backlog grows', 'Continue a stuck workflow'],
  async (site, expect) => {
    const keys = Array.from({ length: 20 }, (_, at) => `A-${at}`);
    const work: Record<string, string[]> = {};
    const note = (key: string, entry: string) => (work[key] ??= []).push(entry);
    let isFixed = false;
    const index = defineHandler({
      name: 'index',
      source: documents,
      subscription: 'index',
      handle: ({ payload }) => (note(payload, 'index'), success()),
    });
    const checkout = defineWorkflow({
      name: 'checkout',
      version: 1,
      input: z.string(),
      onStepExhausted: 'hold',
      triggers: [startOn(documents, { id: ({ payload }) => payload })],
      async run(flow, key) {
        await flow.step('store', () => note(key, 'store'));
        const extract = () => (isFixed ? note(key, 'extract') : Promise.reject(new Error('no parser')));
        await flow.step('extract', extract, { redelivery: { maxDeliveries: 1 } });
      },
    });
    const { runtime, workflows } = await site.deploy([index], checkout);
    await expect.poll(() => site.run('status'), WAIT).toMatch(/^index/m);
    await site.run('pause index');
    for (const key of keys) await runtime.publisher(documents).publish(key, { key });
    await expect.poll(() => workflows.list({ status: 'stuck' }), WAIT).toHaveLength(20);

    expect(await site.next()).toMatch(/^index +paused +1 +20 .*checkout: 20 stuck workflows/ms);
    await site.next();
    await expect.poll(() => work, WAIT).toEqual(each(keys, ['store', 'index']));
    for (const text of ['A-1', 'no parser']) expect(await site.next()).toContain(text);
    isFixed = true;
    const [retryOne = '', dryRun = '', retryAll = ''] = site.commands.splice(0);
    await site.run(retryOne);
    await expect.poll(() => workflows.list({ status: 'completed' }), WAIT).toHaveLength(1);
    expect(await site.run(dryRun)).toContain('19 workflows');
    expect(await site.run(retryAll)).toContain('Retried 19 workflows');
    await expect.poll(() => workflows.list({ status: 'completed' }), WAIT).toHaveLength(20);

    for (const command of [retryOne, retryAll]) expect(await site.run(command)).toContain('No workflows to retry');
    expect(work).toEqual(each(keys, ['store', 'index', 'extract']));
  },
);

incident(
  'status names a flooding tenant, and the recipe serves another one before the flood',
  ['Serve other tenants during a flood'],
  async (site, expect, skip) => {
    skipWithoutJq(skip);
    const flood = range(1, 2_000);
    const sent: string[] = [];
    let delayMs = 1_000;
    const send = (address: string) => setTimeout(delayMs).then(() => void sent.push(address));
    const mailer = defineHandler({
      name: 'mailer',
      source: mails,
      subscription: 'mailer',
      maxLaneMessages: 50,
      fairness: { by: ({ properties }) => properties['tenant'], maxConcurrent: 1 },
      handle: ({ payload }) => send(payload).then(() => success()),
    });
    const { runtime } = await site.deploy([mailer]);
    const publish = (address: string, tenant: string) =>
      runtime.publisher(mails).publish(address, { properties: { tenant } });
    await Promise.all(flood.map((address) => publish(address, 'tenant-99')));
    await publish('ann', 'tenant-1');

    const status = site.commands.shift()!;
    await expect.poll(() => site.run(status), WAIT).toMatch(/buffer full.*tenant-99/);
    const shell = await site.openShell();
    expect((await shell(site.commands.shift()!)).stdout).toMatch(/ 1 tenant-1\n +2000 tenant-99\n$/);
    await runtime.drain();
    expect(sent).not.toContain('ann');
    const { Mailer } = loadRecipe('tenants', 'mailer.ts', { send }) as { Mailer: new () => object };
    await site.deploy([Mailer]);
    await expect.poll(() => sent, WAIT).toContain('ann');
    const again = site.commands.shift()!;
    await expect.poll(() => site.run(again), WAIT).toMatch(/^Mailer.deliver +\w+ +1 +[\d,]{3,} /m);

    delayMs = 0;
    await expect.poll(() => sent.toSorted(), WAIT).toEqual(['ann', ...flood].toSorted());
  },
);

incident(
  'old histories are deleted, and new ones reuse their space after a vacuum',
  ['Free a full disk'],
  async (site, expect) => {
    const archive = defineWorkflow({
      name: 'archive',
      version: 1,
      input: z.boolean(),
      async run(flow, waits) {
        await flow.step('scan', () =>
          Array.from({ length: 1_000 }, (_, at) => createHash('sha256').update(`${flow.id} ${at}`).digest('hex')),
        );
        if (waits) await flow.signal('released');
      },
    });
    const { workflows } = await site.deploy([], archive);
    const complete = (ids: string[]) =>
      Promise.all(ids.map(async (id) => (await workflows.start(archive, { id, input: false })).result()));
    const size = async () => {
      const { rows } = await site.pool.query<{ bytes: string }>(
        `SELECT sum(pg_total_relation_size(relid)) AS bytes FROM pg_stat_user_tables`,
      );
      return Number(rows[0]!.bytes);
    };
    await workflows.start(archive, { id: 'open', input: true });
    await complete(range(1, 40));
    await complete(['recent']);
    // Workflows follow the store's clock, which can be a millisecond behind this process's.
    const { createdMs } = (await workflows.list()).find(({ id }) => id === 'recent')!;
    site.env['CUTOFF'] = new Date(createdMs).toISOString();
    const fullSize = await size();

    expect((await site.start(site.commands.shift()!).done).stdout).toContain('the tables and their indexes use');
    for (const text of ['Selected 40 workflows', 'Deleted 40 workflows']) expect(await site.next()).toContain(text);
    expect((await workflows.list()).map(({ id }) => id).toSorted()).toEqual(['open', 'recent']);
    expect(await size()).toBeGreaterThan(fullSize * 0.9);

    const env = { PATH: process.env['PATH'], ...site.env };
    await promisify(execFile)('sh', ['-c', site.commands.shift()!], { env });
    await complete(range(41, 80));
    expect(await size()).toBeLessThan(fullSize * 1.5);
  },
);

incident(
  'a shared limit follows the new rate in handlers and steps',
  ["Stay within a provider's limit"],
  async (site, expect) => {
    await site.pool.query(sqlOf('tenants'));
    const { sharedLimit } = loadRecipe('tenants', 'shared-limit.ts') as {
      sharedLimit: (pool: pg.Pool, name: string) => (run: { signal: AbortSignal }) => Promise<void>;
    };
    const turn = sharedLimit(site.pool, 'crm');
    const callTimesMs: number[] = [];
    const call = (run: { signal: AbortSignal }) => turn(run).then(() => callTimesMs.push(performance.now()));
    const { runtime } = await site.deploy(
      [
        defineHandler({
          name: 'Crm.sync',
          source: mails,
          subscription: 'crm',
          handle: (mail) => call(mail).then(() => success()),
        }),
      ],
      defineWorkflow({
        name: 'sync',
        version: 1,
        input: z.string(),
        triggers: [startOn(mails, { id: ({ payload }) => payload })],
        run: (flow) => flow.step('call', call),
      }),
    );
    await expect.poll(() => site.run('status'), WAIT).toMatch(/^Crm.sync/m);
    for (const state of ['paused', 'running']) {
      await site.next();
      await expect.poll(() => site.run('status'), WAIT).toMatch(new RegExp(`^Crm.sync +${state}`, 'm'));
    }
    expect(await site.next()).toContain('0 dead letters');

    const env = { PATH: process.env['PATH'], ...site.env };
    await promisify(execFile)('sh', ['-c', site.commands.shift()!], { env });
    const beganMs = performance.now();
    await Promise.all(range(1, 20).map((key) => runtime.publisher(mails).publish(key, { key })));

    await expect.poll(() => callTimesMs, WAIT).toHaveLength(40);
    // A busy machine can only delay a call.
    expect(callTimesMs.filter((atMs, earlier) => atMs - beganMs < (earlier - 1) * 50)).toEqual([]);
  },
);

incident(
  'an erased customer leaves nothing in the database, and their duplicates do not run',
  ["Erase a customer's data"],
  async (site, expect) => {
    const effects = postgresEffects({ pool: site.pool });
    const audit = defineHandler({
      name: 'audit',
      source: sessions,
      subscription: 'audit',
      handle: ({ key }) => (key === 's-1' ? success() : poison('no address')),
    });
    const greet = defineWorkflow({
      name: 'greet',
      version: 1,
      input: z.string(),
      run: (flow, address) => flow.step('save', () => address, { effects }),
    });
    const join = defineWorkflow({
      name: 'join',
      version: 1,
      input: z.string(),
      run: (flow, address) => flow.child(greet, address),
    });
    const { bank, pricedIds, workflows, plug, unplug, countOf } = await deployCharging(site, [audit], greet, join);
    await Promise.all([plug(['s-1', 's-2'], '42'), plug(['s-10'], '421'), unplug(['s-1', 's-10'])]);
    for (const [customer, input] of [
      ['42', 'ann@example.com'],
      ['421', 'joann@example.com'],
    ] as const) {
      await (await workflows.start('join', { id: customer, input, attributes: { customer } })).result();
    }
    await expect.poll(() => bank, WAIT).toEqual({ ...each(['s-1', 's-10'], SETTLED), 's-2': ['hold 100'] });
    await expect.poll(async () => [await countOf('completed'), await site.backlog()], WAIT).toEqual([2, 0]);

    expect(await site.next()).toContain('cancellation of 1 workflow');
    await expect.poll(() => countOf('cancelled'), WAIT).toBe(1);
    expect(await site.next()).toContain('Selected 4 workflows');
    // The result of a transactional step stays until the guide's statement deletes it.
    expect(await site.next(1)).toMatch(/Deleted 4 workflows.*transactional steps of "greet" stay/s);
    const traces = async () =>
      [...new Set((await site.dump()).match(/"customer": ?"\d+"|\w+@example.com/g))].map((text) =>
        text.replace(' ', ''),
      );
    expect(await traces()).toEqual(expect.arrayContaining(['"customer":"42"', 'ann@example.com']));
    for (const text of ['payloads of 2 records', '1 dead letter']) expect(await site.next()).toContain(text);
    await site.pool.query(sqlOf('personal-data'));

    expect(new Set(await traces())).toEqual(new Set(['"customer":"421"', 'joann@example.com']));
    expect((await site.run('dead-letters list')).match(/\bs-\d+/g)).toEqual(['s-10']);
    await plug(['s-1'], '42');
    await expect.poll(() => site.backlog(), WAIT).toBe(0);
    expect(pricedIds.toSorted()).toEqual(['s-1', 's-10', 's-2']);
    expect(await workflows.describe('settle', 's-1')).toBeUndefined();
  },
);
