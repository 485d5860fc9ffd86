// The services of docs/guides/workflows/remote-steps.md on Pulsar and PostgreSQL. The Python programs are those of its example.
import { execFile, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { defineHandler, success, type Delivery } from 'pulsework';
import { startApplication } from 'pulsework/operations';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { wire } from 'pulsework/wire';
import { WorkflowClient } from 'pulsework/workflow';
import { onTestFinished } from 'vitest';
import { createBank } from '../../examples/22-other-languages/bank.js';
import { listen } from '../../examples/22-other-languages/listen.js';
import { cancellations, order } from '../../examples/22-other-languages/order.js';
import { workflowRoutes } from '../../examples/22-other-languages/routes.js';
import { textOf } from '../architecture/source-files.js';
import { bundledProgram } from '../support/process/bundled-program.js';
import { exampleClassPath, pythonWithClient } from '../support/servers/real-pulsar/client-peers.js';
import type { SharedPulsar } from '../support/servers/real-pulsar/shared-pulsar.js';

export const CHARGE_TIMEOUT_MS = 2_000;
const GUIDE = textOf('docs/guides/workflows/remote-steps.md');
const DEAD_LETTERS = /`([\w-]+-DLQ)`/.exec(GUIDE)![1]!;

/** Prints the value of an expression to standard error, because the Pulsar client logs to standard output. */
const EVALUATE = `
import json, sys, orders
from urllib.error import HTTPError
if "events." in sys.argv[1]:
    import events
try:
    value = eval(sys.argv[1])
except HTTPError as error:
    value = {"http": error.code, **json.load(error)}
if "events" in sys.modules:
    events.client.close()
print(json.dumps(value), file=sys.stderr)`;

/** @param language that of the payment service */
export async function openShop(pulsar: SharedPulsar, connectionString: string, language: 'python' | 'java') {
  const schema = `shop_${randomUUID().slice(0, 8)}`;
  const namespace = `public/${schema}`;
  const [python, worker, service] = await Promise.all([
    pythonWithClient(),
    bundledProgram('test/support/process/order-worker.ts'),
    serviceCommand(language),
    pulsar.admin.createNamespace(namespace),
  ]);
  await pulsar.admin.createSubscription(`persistent://${namespace}/payments`, 'payments');

  const requests: Delivery[] = [];
  const events: Delivery[] = [];
  const shipments: Delivery[] = [];
  const deadLetters: Delivery[] = [];
  const handlers = [
    tap('payments', requests),
    tap('pulsework-workflow-order', events),
    tap('shipments', shipments),
    tap(DEAD_LETTERS, deadLetters),
  ];
  const pool = new pg.Pool({ connectionString });
  const { runtime } = await startApplication({ namespace, handlers }, wire({ serviceUrl: pulsar.serviceUrl }));
  onTestFinished(() => runtime.close().then(() => pool.end()));
  const store = postgresWorkflowStore({ pool, schema });
  const workflows = await WorkflowClient.connect({ runtime, store, contracts: [order] });
  const api = await listen(workflowRoutes(workflows, order));
  onTestFinished(async () => {
    await api.close();
  });
  const bank = await startBank();

  const cwd = writePythonSamples();
  const env = {
    ...process.env,
    PULSAR_URL: pulsar.serviceUrl,
    DATABASE_URL: connectionString,
    PULSEWORK_NAMESPACE: namespace,
    ORDERS_URL: `${api.url}/orders`,
    BANK_URL: bank.url,
  };

  function start([command, ...args]: readonly string[]) {
    const child = spawn(command!, args, { cwd, env, stdio: ['ignore', 'ignore', 'pipe'] });
    let errors = '';
    child.stderr.setEncoding('utf8').on('data', (text: string) => (errors += text));
    const exited = once(child, 'exit');
    const kill = async (): Promise<void> => {
      child.kill('SIGKILL');
      await exited;
    };
    onTestFinished(async ({ task }) => {
      if (task.result?.state === 'fail') console.error(`${command} wrote:\n${errors}`);
      await kill();
    });
    return { kill };
  }

  const testEnded = new AbortController();
  onTestFinished(() => testEnded.abort());
  return {
    requests,
    events,
    shipments,
    deadLetters,
    bank,
    startWorker: () => start([process.execPath, ...worker, schema, String(CHARGE_TIMEOUT_MS)]),
    startService: () => start(service),
    publishCancellation: (orderId: string) => runtime.publisher(cancellations).publish({ orderId }, { key: orderId }),
    /** Evaluates Python expressions in order, and returns the value of the last. */
    python: async (...expressions: string[]): Promise<unknown> => {
      const args = ['-c', EVALUATE, `[${expressions.join(', ')}][-1]`];
      const { stderr } = await promisify(execFile)(python, args, { cwd, env, signal: testEnded.signal });
      return JSON.parse(stderr.trimEnd().split('\n').at(-1)!);
    },
  };
}

async function serviceCommand(language: 'python' | 'java'): Promise<string[]> {
  if (language === 'python') return [await pythonWithClient(), 'payments.py'];
  const quickStart = ['-Xmx128m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1'];
  return ['java', ...quickStart, '-cp', await exampleClassPath(), 'Payments'];
}

function writePythonSamples(): string {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-python-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const name of ['orders.py', 'events.py', 'payments.py']) {
    writeFileSync(join(folder, name), textOf(`examples/22-other-languages/${name}`));
  }
  return folder;
}

function tap(source: string, deliveries: Delivery[]) {
  const handle = (delivery: Delivery) => (deliveries.push(delivery), success());
  return defineHandler({ name: `tap-${source}`, subscription: 'tap', source, publishes: [], handle });
}

/** The example's bank. Each order of a test has its own amount. */
async function startBank() {
  const lines: string[] = [];
  const respond = createBank((line) => lines.push(line));
  let delayAnswer: (() => Promise<Response | undefined>) | undefined;
  const server = await listen(async (request) => {
    const count = lines.length;
    const response = await respond(request);
    if (lines.length === count || delayAnswer === undefined) return response;
    const delayed = delayAnswer();
    delayAnswer = undefined;
    return (await delayed) ?? response;
  });
  onTestFinished(() => void server.close());
  return {
    url: server.url,
    /** What happened to the payments of this amount. */
    movesOf(cents: number): string[] {
      const paymentIds = lines.flatMap((line) => new RegExp(`^charged ${cents} cents as (.*)`).exec(line)?.[1] ?? []);
      const refunds = lines.filter((line) => paymentIds.includes(line.replace('refunded ', '')));
      return [...paymentIds.map(() => 'charge'), ...refunds.map(() => 'refund')];
    },
    /** Makes the next payment at once, but answers only when the returned function is called. */
    holdNextAnswer(): (replacement?: Response) => void {
      let answer: (replacement?: Response) => void;
      const answered = new Promise<Response | undefined>((resolve) => (answer = resolve));
      delayAnswer = () => answered;
      return (replacement) => answer(replacement);
    },
  };
}
