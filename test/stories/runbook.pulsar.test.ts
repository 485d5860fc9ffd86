// Runs the commands of the runbook as they are printed, on Pulsar and PostgreSQL.
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import pg from 'pg';
import { consoleLogger, defineHandler, hours, idempotent, poison, retryAfter, success, topic } from 'pulsework';
import { startApplication } from 'pulsework/operations';
import { postgresIdempotencyStore, postgresWorkflowStore } from 'pulsework/postgres';
import { wire } from 'pulsework/wire';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { z } from 'zod';
import { runCli } from '../support/fixtures/run-cli.js';
import { PostgresServer, postgresMissing } from '../support/servers/postgres/postgres-server.js';
import { test } from '../support/servers/real-pulsar/integration-test.js';

const RUNBOOK = readFileSync(new URL('../../docs/guides/runbook.md', import.meta.url), 'utf8');
const WAIT = { timeout: 60_000 };
const documents = topic<string>('documents', { producer: { batching: true } });
const indexed = topic<string>('indexed');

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
    idempotent: idempotent(documents, { store, key: ({ payload }) => payload, ttlMs: hours(24) }),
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
  return {
    state,
    handlers: [index, ...counters],
    workflows: { store: postgresWorkflowStore({ pool }), definitions: [ingest], scanIntervalMs: 500 },
  };
}

test(
  'the runbook repairs 20 of 20 documents, and no other subscription sees them again',
  { timeout: 240_000 },
  async ({ pulsar, expect, skip, onTestFinished }) => {
    skip(postgresMissing() !== undefined, postgresMissing());
    const server = await PostgresServer.start();
    const pool = new pg.Pool({ connectionString: server.url });
    onTestFinished(() => pool.end().then(() => server.stop()));
    const namespace = `public/runbook-${randomUUID()}`;
    await pulsar.admin.createNamespace(namespace);
    const { state, ...parts } = application(pool);
    const config = { ...parts, namespace, status: true, logger: consoleLogger({ level: 'silent' }) };
    const { runtime, workflows } = await startApplication(config, wire({ serviceUrl: pulsar.serviceUrl }));
    onTestFinished(() => runtime.close().then(() => pulsar.admin.deleteNamespace(namespace)));
    const run = async (line: string, code = 0) => {
      const result = await runCli(line.split(' '), {
        config,
        env: { PULSAR_URL: pulsar.serviceUrl, PULSAR_ADMIN_URL: pulsar.address.adminUrl },
      });
      expect(result.code, `${line}\n${result.stderr}`).toBe(code);
      return result.stdout;
    };
    const commands = [...RUNBOOK.matchAll(/^pulsework (.*)$/gm)].map(([, line]) => line!);
    const next = () => run(commands.shift()!);
    const publish = (key: string) => runtime.publisher(documents).publish(key, { key });
    await Promise.all(Array.from({ length: 20 }, (_, n) => publish(`doc-${n}`)));
    await expect.poll(() => state, WAIT).toMatchObject({ audited: 20, outputs: 20, ingested: 19 });
    await expect.poll(() => run('find doc-7'), WAIT).not.toMatch(/waiting|running/);

    expect(await next()).toMatch(/ingest doc-7: completed.*index +acknowledged/s);
    state.isFixed = true;
    expect(await run('replay --handler index --since 1h --yes', 1)).toContain('20 suppressed');
    expect(await next()).toContain('Would replay 20 messages');
    expect(await next()).toContain('Replayed 20 of 20');
    expect([...state.index.values()].filter(Boolean)).toHaveLength(20);
    await expect.poll(() => state, WAIT).toMatchObject({ audited: 20, outputs: 40, ingested: 19 });

    state.isDown = true;
    await publish('late');
    await expect.poll(() => run('find late'), WAIT).toMatch(/index +retrying/);
    await expect.poll(() => run('workflows run-retries ingest --dry-run'), WAIT).toContain('attempt 2');
    state.isDown = false;
    expect(await run('status')).toMatch(/^index .* 1 +0$/m);
    for (const text of ['1 retry is waiting', '1 retry is due', 'backoff of 1 workflow'])
      expect(await next()).toContain(text);
    await expect.poll(() => state, WAIT).toMatchObject({ outputs: 41, ingested: 20 });
    await expect.poll(() => run('retries list'), WAIT).toContain('0 retries');

    for (const text of ['Stored the pause', 'Stored the resume', 'doc-0', 'Retried 1 workflow'])
      expect(await next()).toContain(text);
    await expect.poll(() => state, WAIT).toMatchObject({ audited: 21, ingested: 21 });
    expect(commands).toEqual([]);

    const trigger = runtime.health().find(({ handler }) => handler.endsWith(':documents'))!.handler;
    for (const text of ['Replayed 1 of 1', '1 suppressed']) {
      expect(await run(`replay --handler ${trigger} --since 1h --key doc-7 --again --replay-id r1 --yes`)).toContain(
        text,
      );
      expect(await workflows!.handle('ingest', 'doc-7').result()).toBe(22);
    }
    const waiting = await workflows!.start('ingest', { id: 'wait', input: 'wait' });
    await workflows!.signal('ingest', 'fork', 'go', 'early');
    expect(await (await waiting.fork({ id: 'fork' })).result()).toBe('early');
  },
);
