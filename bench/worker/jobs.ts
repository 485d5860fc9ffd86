// The work that every compared consumer does for a message, and the rules of the hand-written loops.
import { SpanKind, context, propagation, trace } from '@opentelemetry/api';
import type { z } from 'zod';
import { registerTracing } from '../telemetry/telemetry-sdk.js';
import type { CountingRound } from './round.js';
import { Order } from './setup.js';

/** Reads a topic with a new subscription until the round is over. */
export type Consume = (serviceUrl: string, topicName: string, round: CountingRound) => Promise<void>;

/** Runs the work for one message in a span. */
export type InSpan = (properties: Readonly<Record<string, string>>, work: () => void) => void;

/** A message that a loop publishes. */
export interface Output {
  readonly payload: Buffer;
  readonly key: string | undefined;
  readonly properties: Record<string, string>;
}

/** A publishing loop stops receiving while this many messages wait for their receipts. */
export const MAX_PUBLISHES = 1_000;
/** A transactional loop commits this many inputs together. */
export const TRANSACTION_SIZE = 100;
export const MAX_TRANSACTIONS = 4;
/** As in the project that `pulsework init` writes. */
export const HANDLER_TIMEOUT_MS = 300_000;

export function readOrder(bytes: Uint8Array): z.infer<typeof Order> {
  return Order.parse(JSON.parse(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString()));
}

export function writeOrder(order: z.infer<typeof Order>): Buffer {
  return Buffer.from(JSON.stringify(Order.parse(order)));
}

/** Each order has its own id, so no two outputs share a key. */
export function keyOf(order: z.infer<typeof Order>, isKeyed: boolean): string | undefined {
  return isKeyed ? order.id : undefined;
}

/** Validates the input and the output, as a handler does. */
export function copyOrder(bytes: Uint8Array, isKeyed: boolean): Output {
  const order = readOrder(bytes);
  return { payload: writeOrder(order), key: keyOf(order, isKeyed), properties: {} };
}

/** The name of a benchmark that publishes. `worker/keyed` selects all those with a key on each output. */
export function workerBenchmarkName(name: string, isKeyed: boolean): string {
  return isKeyed ? `worker/keyed/${name}` : `worker/${name}`;
}

/** Stands in for a service call, which takes the signal of its message. */
export async function charge(signal: AbortSignal): Promise<void> {
  signal.throwIfAborted();
}

/** Each process has its own output topic, because the compared consumers use different producer options. */
export function outputOf(topicName: string): string {
  return `${topicName}-output-${process.pid}`;
}

/** Traces like a hand-written loop: one sampled consumer span per message, which continues the sender's trace. */
export function consumerSpans(topicName: string, subscription: string): InSpan {
  registerTracing(1);
  const tracer = trace.getTracer('loop');
  const name = `process ${topicName}`;
  const attributes = attributesOf(topicName, subscription);
  return (properties, work) => {
    const parent = propagation.extract(context.active(), properties);
    tracer.startActiveSpan(name, { kind: SpanKind.CONSUMER, attributes }, parent, (span) => {
      work();
      span.end();
    });
  };
}

export function attributesOf(topicName: string, subscription: string): Record<string, string> {
  return {
    'messaging.system': 'pulsar',
    'messaging.operation.name': 'process',
    'messaging.destination.name': topicName,
    'messaging.destination.subscription.name': subscription,
  };
}

/** Counts a loop's unfinished calls. A call that fails ends the process. */
export class InFlight {
  #count = 0;
  #onEnd: (() => void) | undefined;

  get count(): number {
    return this.#count;
  }

  add(call: Promise<unknown>, next?: () => unknown): void {
    this.#count++;
    void call.then(() => {
      next?.();
      this.#count--;
      this.#onEnd?.();
    });
  }

  nextEnd(): Promise<void> {
    return new Promise((resolve) => (this.#onEnd = resolve));
  }

  async allEnded(): Promise<void> {
    while (this.#count > 0) await this.nextEnd();
  }
}
