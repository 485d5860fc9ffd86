// The handlers that are compared with hand-written loops. Options that a job does not need keep their defaults.
import { randomUUID } from 'node:crypto';
import type { Codec, HandlerOptions, Logger, Plugin } from '../../src/index.js';
import { loadEntryPoint, type Build } from '../harness/builds.js';
import { registerMetrics, registerTracing } from '../telemetry/telemetry-sdk.js';
import { charge, outputOf, type Consume } from './jobs.js';
import { Order, QUIET } from './setup.js';

export interface HandlerJob {
  /** Publishes a copy of each input. `'batched'` sets `producer.batching` on the output topic. */
  readonly publishes?: 'default' | 'batched';
  /** Gives each output its own key. */
  readonly isKeyed?: boolean;
  /** The share of messages that are traced. @default no traces */
  readonly sampledShare?: number;
  readonly metrics?: boolean;
  readonly codec?: Codec;
  readonly plugins?: readonly Plugin[];
  readonly status?: boolean;
  /** @default the default logger, without its start and shutdown lines */
  readonly logger?: Logger;
  readonly build?: Build;
}

export function handler(
  options: Pick<HandlerOptions, 'type' | 'ordering' | 'transactional' | 'timeoutMs'>,
  {
    publishes,
    isKeyed = false,
    sampledShare,
    metrics = false,
    codec,
    plugins = [],
    status,
    logger = QUIET,
    build = 'this build',
  }: HandlerJob = {},
): Consume {
  return async (serviceUrl, topicName, round) => {
    const { Runtime, defineHandler, success, topic } = await loadEntryPoint('index', build);
    const { wire } = await loadEntryPoint('wire', build);
    if (sampledShare !== undefined) registerTracing(sampledShare);
    if (metrics) registerMetrics();
    const producer = publishes === 'batched' ? { producer: { batching: true } } : {};
    const output = topic(outputOf(topicName), { payload: Order, ...producer });
    const definition = defineHandler({
      ...options,
      name: 'worker',
      source: topic(topicName, { payload: Order, codec }),
      subscription: randomUUID(),
      publishes: publishes === undefined ? undefined : [output],
      handle: async (delivery) => {
        if (options.timeoutMs !== undefined) await charge(delivery.signal);
        round.count();
        if (publishes === undefined) return success();
        const order = delivery.payload;
        return success(isKeyed ? output.message(order, { key: order.id }) : output.message(order));
      },
    });
    const runtime = await Runtime.start({
      transport: wire({ serviceUrl }),
      handlers: [definition],
      plugins,
      ...(status && { status }),
      telemetry:
        sampledShare === undefined && !metrics ? undefined : (await loadEntryPoint('otel', build)).openTelemetry(),
      logger,
    });
    await round.result;
    await runtime.drain();
  };
}
