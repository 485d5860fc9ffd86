// A worker process, written as a user would write it: public API only, and no timeout, retry or limit is configured.
// It prints health samples to standard output and its log to standard error, and shuts down when standard input closes.
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import pg from 'pg';
import {
  Runtime,
  brokerMessageKey,
  consoleLogger,
  days,
  defineHandler,
  effects,
  poison,
  retry,
  success,
  topic,
} from 'pulsework';
import { healthEndpoint } from 'pulsework/plugins';
import { postgresEffects, postgresOutbox, postgresWorkflowStore } from 'pulsework/postgres';
import { wire } from 'pulsework/wire';
import { Workflows, defineWorkflow, stepResult } from 'pulsework/workflow';
import { z } from 'zod';
import type { HealthSample } from './evidence.js';
import {
  INPUT,
  NAMESPACES,
  failsOnce,
  isPoison,
  outputKey,
  startsWorkflow,
  type Namespace,
  type Output,
} from './workload.js';

const SAMPLE_INTERVAL_MS = 1_000;
/** The default drain deadline is 30 s. */
const EXIT_TIMEOUT_MS = 45_000;
const POISON_REASON = 'planned poison input';

const { values, positionals } = parseArgs({ options: { group: { type: 'boolean' } }, allowPositionals: true });
const [worker = '', serviceUrl = '', postgresUrl = ''] = positionals;
const Numbered = z.object({ n: z.int() });
const inputs = topic(INPUT, { payload: Numbered });
const remoteSteps = topic('remote-steps', { payload: Numbered });
const output = (name: Output) => topic(name, { payload: Numbered });
const result = (name: Output, n: number) => output(name).message({ n }, { key: outputKey(n) });
const onInputs = (name: string) => ({ name, subscription: name, source: inputs });
const KEY_ORDER = { type: 'key-shared', ordering: 'key' } as const;

const fulfil = defineWorkflow({
  name: 'fulfil',
  version: 1,
  input: Numbered,
  async run(flow, input) {
    const local = await flow.step('local', () => input);
    const remote = await flow.step('remote', { topic: remoteSteps, input: local, result: Numbered });
    await flow.publish(output('completed'), remote, { key: outputKey(remote.n) });
  },
});

const statelessHandlers = [
  defineHandler({
    ...onInputs('forward'),
    handle: ({ payload: { n } }) => (isPoison(n) ? poison(POISON_REASON) : success(result('forwarded', n))),
  }),
  defineHandler({
    ...onInputs('order'),
    ...KEY_ORDER,
    handle: ({ payload: { n }, attempt }) =>
      failsOnce(n) && attempt === 1 ? retry('planned failure') : success(result('ordered', n)),
  }),
  defineHandler({
    ...onInputs('commit'),
    transactional: { group: values.group === true },
    handle: ({ payload: { n } }) => success(result('committed', n)),
  }),
  defineHandler({
    name: 'remote-step',
    subscription: 'remote-step',
    source: remoteSteps,
    handle: (delivery) => stepResult(delivery, delivery.payload),
  }),
];

async function serve(namespace: Namespace, stop: AbortSignal): Promise<void> {
  const database = { pool: new pg.Pool({ connectionString: postgresUrl }), schema: namespace.replace(/\W/g, '_') };
  const outbox = postgresOutbox(database);
  const inbox = effects(inputs, {
    key: brokerMessageKey,
    scope: 'inputs',
    store: postgresEffects(database),
    ttlMs: days(1),
  });
  const relay = defineHandler({
    ...onInputs('relay'),
    ...KEY_ORDER,
    effects: inbox,
    async handle(delivery) {
      await outbox.add(inbox.transaction(delivery), result('relayed', delivery.payload.n));
      return success();
    },
  });
  const startWorkflow = defineHandler({
    ...onInputs('start-workflow'),
    async handle({ payload }) {
      if (startsWorkflow(payload.n)) await workflows.start(fulfil, { id: String(payload.n), input: payload });
      return success();
    },
  });

  let warnedAtMs = 0;
  let unloadAdvised: string | undefined;
  const logger = consoleLogger({
    level: 'info',
    write(line, level) {
      if (line.includes(POISON_REASON)) return;
      if (level === 'warn' || level === 'error') warnedAtMs = Date.now();
      unloadAdvised ??= /unload ([\w:/-]+) with \W+pulsar-admin/.exec(line)?.[1];
      console.error(new Date().toISOString(), namespace, line);
    },
  });
  const endpoint = healthEndpoint({ port: 0 });
  const runtime: Runtime = await Runtime.start({
    transport: wire({ serviceUrl }),
    namespace,
    handlers: [...statelessHandlers, relay, startWorkflow],
    outbox,
    plugins: [endpoint],
    logger,
  });
  const workflows: Workflows = await Workflows.start({
    runtime,
    store: postgresWorkflowStore(database),
    definitions: [fulfil],
  });

  while (!stop.aborted) {
    const { port } = endpoint.address!;
    const ready = await probe(port, 'readyz');
    const live = await probe(port, 'livez');
    const degraded =
      runtime.health().some(({ state }) => state === 'degraded') || runtime.outboxHealth()?.reason !== undefined;
    const sample: HealthSample = {
      worker: Number(worker),
      namespace,
      atMs: Date.now(),
      degraded,
      ready,
      live,
      warnedAtMs,
      unloadAdvised,
    };
    unloadAdvised = undefined;
    console.log(JSON.stringify(sample));
    await sleep(SAMPLE_INTERVAL_MS);
  }
  logger.info('health at shutdown', { subscriptions: runtime.health(), outbox: runtime.outboxHealth() });
  await runtime.drain();
  await database.pool.end();
}

async function probe(port: number, path: string): Promise<boolean> {
  // A new connection for each probe, as Kubernetes does.
  const request = get({ host: '127.0.0.1', port, path: `/${path}`, agent: false });
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  return response.resume().statusCode === 200;
}

const shutdown = new AbortController();
process.stdin.resume().once('end', () => {
  shutdown.abort();
  setTimeout(() => {
    console.error('the process is still alive after its shutdown:', process.getActiveResourcesInfo());
    process.exit(1);
  }, EXIT_TIMEOUT_MS).unref();
});
await Promise.all(NAMESPACES.map((namespace) => serve(namespace, shutdown.signal)));
