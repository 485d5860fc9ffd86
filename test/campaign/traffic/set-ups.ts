// The handlers and workflows of the `traffic` campaign. Each calls one dependency for an item, and records its effect.
import { z } from 'zod';
import * as Core from '../../../src/index.js';
import { minutes, seconds, type Delivery, type HandlerOptions, type Outcome } from '../../../src/index.js';
import type { PulseworkConfig } from '../../../src/operations.js';
import * as Testing from '../../../src/testing.js';
import * as Workflow from '../../../src/workflow.js';
import type { ExtendedFlow } from '../../../src/workflow.js';

/** This checkout or a release. Every definition must come from the build that runs it. */
export type Build = typeof Core & typeof Testing & typeof Workflow;

export const THIS_CHECKOUT: Build = { ...Core, ...Testing, ...Workflow };

export interface World {
  call(item: number, signal: AbortSignal): Promise<void>;
  onDone(item: number): void;
  onFailed(item: number): void;
}

type SetUp = (build: Build, world: World) => Pick<PulseworkConfig, 'handlers' | 'workflows'>;
type CallStep = (flow: ExtendedFlow, item: number) => Promise<unknown>;

export class Unavailable extends Error {}

export const INPUT_TOPIC = 'in';
export const WORKFLOW_NAME = 'main';
export const outage = [{ dependency: 'bank', errors: [Unavailable] }];

/** Enough for every hanging call and its retries, so that a healthy item has no reason to wait. */
const SLOTS = 64;
const timeoutMs = seconds(20);
const ordered = { type: 'key-shared', ordering: 'key' } as const;
const fairness = { by: ({ properties }: Pick<Delivery, 'properties'>) => properties['tenant'], maxConcurrent: 8 };

function handler(
  options: HandlerOptions | ((build: Build) => HandlerOptions),
  outcomeOf: (build: Build, delivery: Delivery<number>) => Outcome = ({ success }) => success(),
  source: string = INPUT_TOPIC,
): SetUp {
  return (build, world) => ({
    handlers: [
      build.defineHandler({
        name: 'work',
        source: build.topic<number>(source),
        subscription: 's',
        concurrency: SLOTS,
        ...(typeof options === 'function' ? options(build) : options),
        async handle(delivery) {
          await world.call(delivery.payload, delivery.signal);
          world.onDone(delivery.payload);
          return outcomeOf(build, delivery);
        },
      }),
    ],
  });
}

function batchHandler(options: HandlerOptions): SetUp {
  return ({ defineHandler, success, topic }, world) => ({
    handlers: [
      defineHandler({
        name: 'work',
        source: topic<number>(INPUT_TOPIC),
        subscription: 's',
        concurrency: SLOTS,
        ...options,
        batch: { maxWaitMs: seconds(1) },
        async handle(deliveries) {
          await Promise.all(deliveries.map(({ payload, signal }) => world.call(payload, signal)));
          for (const { payload } of deliveries) world.onDone(payload);
          return success();
        },
      }),
    ],
  });
}

function workflow(
  body: (flow: ExtendedFlow, item: number, call: CallStep) => Promise<unknown>,
  options: object = {},
): SetUp {
  return ({ defineWorkflow, memoryWorkflowStore }, world) => {
    const call: CallStep = (flow, item) => flow.step('call', ({ signal }) => world.call(item, signal), { timeoutMs });
    async function run(flow: ExtendedFlow, item: number): Promise<void> {
      const hasSucceeded = await body(flow, item, call).then(
        () => true,
        () => false,
      );
      await flow.step('end', () => (hasSucceeded ? world.onDone(item) : world.onFailed(item)));
    }
    const definitions = [
      defineWorkflow({ name: WORKFLOW_NAME, version: 1, input: z.number(), run, ...options }),
      defineWorkflow({ name: 'child', version: 1, input: z.number(), run: call }),
    ];
    return { handlers: [], workflows: { store: memoryWorkflowStore(), concurrency: SLOTS, definitions } };
  };
}

const remoteStep: SetUp = (build, world) => {
  const topic = build.topic<number>('requests');
  const options = { timeoutMs: minutes(30), redelivery: { maxDeliveries: 2 } };
  const caller = workflow((flow, input) => flow.step('call', { topic, input }, options), { publishes: [topic] });
  const service = handler({ timeoutMs }, ({ stepResult }, delivery) => stepResult(delivery, null), 'requests');
  return { ...caller(build, world), ...service(build, { ...world, onDone: () => undefined }) };
};

export const SET_UPS = {
  plain: handler({}),
  timeout: handler({ timeoutMs }),
  'default-slots': handler({ timeoutMs, concurrency: undefined }),
  ordered: handler({ timeoutMs, ...ordered }),
  batch: batchHandler({ timeoutMs }),
  retryTopic: handler({ timeoutMs, retryTopic: true }),
  deliveryPause: handler({ timeoutMs, deliveryPause: { windowSize: 50, failureRatio: 0.9 } }),
  idempotent: handler(({ idempotent, memoryIdempotencyStore }) => ({
    timeoutMs,
    idempotent: idempotent({
      key: ({ payload }) => String(payload),
      scope: 'once',
      store: memoryIdempotencyStore(),
      ttlMs: minutes(600),
    }),
  })),
  fairness: handler({ timeoutMs, fairness }),
  publishing: handler({ timeoutMs }, ({ success, topic }, { payload }) => success(topic('out').message(payload))),
  outage: handler({ outage }),
  'outage+timeout': handler({ outage, timeoutMs }),
  'outage+ordered': handler({ outage, timeoutMs, ...ordered }),
  'outage+batch': batchHandler({ outage, timeoutMs }),
  'outage+retryTopic': handler({ outage, timeoutMs, retryTopic: true }),
  'outage+fairness': handler({ outage, timeoutMs, fairness }),
  'outage+default-slots': handler({ outage, timeoutMs, concurrency: undefined }),
  /** What the outage guide advises for a tenant that fails alone. */
  patient: handler(({ exponentialBackoff }) => ({
    timeoutMs,
    fairness,
    redelivery: { maxDeliveries: 30, backoff: exponentialBackoff({ minMs: seconds(30) }) },
  })),
  'flow-step': workflow((flow, item, call) => call(flow, item)),
  'flow-sleep': workflow((flow, item, call) => flow.sleep('nap', seconds(5)).then(() => call(flow, item))),
  'flow-signal': workflow((flow, item, call) => flow.signal('go').then(() => call(flow, item)), {
    signals: { go: z.number() },
  }),
  'flow-child': workflow((flow, item) => flow.child('child', item)),
  'flow-limit': workflow((flow, item, call) => call(flow, item), { limits: { concurrency: SLOTS } }),
  'flow-remote': remoteStep,
} satisfies Record<string, SetUp>;

export type SetUpName = keyof typeof SET_UPS;
