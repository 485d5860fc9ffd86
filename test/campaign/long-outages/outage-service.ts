// A worker with default options that publishes in every possible way. Route `x` reads `x-in` and writes `x-out`.
import {
  Runtime,
  defineHandler,
  minutes,
  poison,
  retryAfter,
  success,
  topic,
  type HandlerOptions,
  type Logger,
  type Outcome,
  type Transport,
} from 'pulsework';
import type { MemoryOutbox } from 'pulsework/testing';
import { Workflows, defineWorkflow, type WorkflowStore } from 'pulsework/workflow';
import { z } from 'zod';
import { settlementWindowOf } from '../settlement-window.js';

export const ROUTES = ['plain', 'ordered', 'transactional', 'poison', 'retry', 'direct', 'outbox', 'workflow'] as const;
export type Route = (typeof ROUTES)[number];

/** Long enough to go through the retry topic. */
export const RETRY_DELAY_MS = minutes(11);
export const keyOf = (n: number) => `key-${n % 3}`;

const output = (route: Route) => topic<number>(`${route}-out`);
const result = (route: Route, n: number) => output(route).message(n, { key: keyOf(n) });

const forward = defineWorkflow({
  name: 'forward',
  version: 1,
  input: z.number(),
  run: (flow, n) => flow.publish(output('workflow'), n),
});

export async function startWorker(parts: {
  transport: Transport;
  logger: Logger;
  random: () => number;
  outbox: MemoryOutbox;
  store: WorkflowStore;
}): Promise<Runtime> {
  const { store, ...options } = parts;
  const maxPendingSettlements = settlementWindowOf(Math.floor(parts.random() * 1_000));
  function handler(
    route: Route,
    handle: (n: number, attempt: number) => Outcome | Promise<Outcome>,
    own: HandlerOptions = {},
  ) {
    return defineHandler({
      maxPendingSettlements,
      ...own,
      name: route,
      source: topic<number>(`${route}-in`),
      subscription: 'work',
      deadLetterTopic: route === 'poison' ? 'poison-out' : 'unexpected',
      handle: ({ payload, attempt }) => handle(payload, attempt),
    });
  }
  const runtime: Runtime = await Runtime.start({
    ...options,
    handlers: [
      handler('plain', (n) => success(result('plain', n))),
      handler('ordered', (n) => success(result('ordered', n)), { type: 'key-shared', ordering: 'key' }),
      handler('transactional', (n) => success(result('transactional', n)), { transactional: true }),
      handler('poison', () => poison('bad')),
      handler('retry', (n, attempt) => (attempt === 1 ? retryAfter(RETRY_DELAY_MS) : success(result('retry', n))), {
        retryTopic: true,
      }),
      handler('direct', async (n) => {
        await runtime.publisher(output('direct')).publish(n);
        return success();
      }),
      handler('outbox', (n) => {
        const tx = parts.outbox.begin();
        parts.outbox.add(tx, result('outbox', n));
        tx.commit();
        return success();
      }),
      handler('workflow', async (n) => {
        await workflows.start(forward, { id: String(n), input: n });
        return success();
      }),
    ],
  });
  const workflows = await Workflows.start({ runtime, store, definitions: [forward] });
  return runtime;
}
