// A program that prints the bytes allocated for one operation of the job that its argument names.
import { z } from 'zod';
import { registerTracing } from '../../bench/telemetry/telemetry-sdk.js';
import { EmbeddedBroker, embedded } from '../../src/embedded.js';
import { Runtime, consoleLogger, defineHandler, success, topic, type Outcome } from '../../src/index.js';
import { openTelemetry } from '../../src/otel.js';
import type { Clock } from '../../src/ports/clock.js';
import type { Telemetry } from '../../src/ports/telemetry.js';
import { Workflows, defineWorkflow, memoryWorkflowStore } from '../../src/workflow.js';
import { bytesAllocatedBy } from '../support/process/allocated-bytes.js';

const MESSAGES = 3_000;
const WORKFLOWS = 100;

const Order = z.object({ id: z.string(), cents: z.number(), note: z.string() });
const ORDER = { id: 'o-1', cents: 10, note: 'x'.repeat(150) };
const orders = topic('orders', { payload: Order });
const copies = topic('copies', { payload: Order });
/** Stands still, so that a slow machine runs no more background work than a fast one. */
const clock: Clock = {
  now: () => Date.UTC(2026, 0, 1),
  elapsedMs: () => 0,
  nextTurn: (run) => void setImmediate(run),
  setTimer(delayMs, run) {
    const immediate = delayMs <= 0 ? setImmediate(run) : undefined;
    return { cancel: () => clearImmediate(immediate) };
  },
};
const logger = consoleLogger({ level: 'error' });

async function bytesPerMessage(outcome: () => Outcome, telemetry?: Telemetry): Promise<number> {
  const broker = new EmbeddedBroker({ clock });
  const common = { clock, logger };
  let remaining = MESSAGES;
  let finish: () => void;
  const finished = new Promise<void>((resolve) => (finish = resolve));
  const handler = defineHandler({
    name: 'worker',
    source: orders,
    subscription: 'worker',
    publishes: [copies],
    handle: async () => {
      if (--remaining === 0) finish();
      return outcome();
    },
  });
  const startWorker = (): Promise<Runtime> =>
    Runtime.start({ ...common, transport: embedded({ broker }), handlers: [handler], telemetry });

  // The subscription must exist to keep a backlog.
  await (await startWorker()).drain();
  const sender = await Runtime.start({ ...common, transport: embedded({ broker }), handlers: [] });
  const publisher = sender.publisher(orders);
  for (let n = 0; n < MESSAGES; n++) await publisher.publish(ORDER);
  await sender.drain();

  const bytes = await bytesAllocatedBy(async () => {
    const worker = await startWorker();
    await finished;
    await worker.drain();
  });
  return bytes / MESSAGES;
}

async function bytesPerWorkflow(): Promise<number> {
  const chain = defineWorkflow({
    name: 'chain',
    version: 1,
    input: z.number(),
    async run(flow, input) {
      const first = await flow.step('first', async () => input + 1);
      const second = await flow.step('second', async () => first + 1);
      return flow.step('third', async () => second + 1);
    },
  });
  const runtime = await Runtime.start({ clock, logger, transport: embedded({ clock }), handlers: [] });
  const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [chain] });
  const bytes = await bytesAllocatedBy(async () => {
    for (let n = 0; n < WORKFLOWS; n++) await (await workflows.start(chain, { id: `w-${n}`, input: n })).result();
  });
  await runtime.drain();
  return bytes / WORKFLOWS;
}

const JOBS = {
  'an acknowledged message': () => bytesPerMessage(success),
  'a message that publishes another': () => bytesPerMessage(() => success(copies.message(ORDER))),
  'a traced message': () => {
    registerTracing(1);
    return bytesPerMessage(success, openTelemetry());
  },
  'a workflow of three steps': bytesPerWorkflow,
};

export type AllocationJob = keyof typeof JOBS;

const job = JOBS[process.argv[2] as AllocationJob];
// The first run compiles the code and fills caches.
await job();
process.stdout.write(String(Math.round(await job())));
