// The job of a project from `pulsework init`, written by hand for any client. Each message is validated, gets a timeout,
// and publishes one message. It is acknowledged after the receipt. Both durations are recorded, as in a handler.
import {
  ROOT_CONTEXT,
  SpanKind,
  context,
  metrics,
  propagation,
  trace,
  type Attributes,
  type Histogram,
  type Tracer,
} from '@opentelemetry/api';
import { registerMetrics } from '../telemetry/telemetry-sdk.js';
import {
  HANDLER_TIMEOUT_MS,
  InFlight,
  MAX_PUBLISHES,
  attributesOf,
  charge,
  keyOf,
  outputOf,
  readOrder,
  writeOrder,
  type Output,
} from './jobs.js';
import type { CountingRound } from './round.js';

/** The calls that differ between clients. */
export interface LoopClient<Message> {
  receive(): Promise<Message>;
  payloadOf(message: Message): Uint8Array;
  propertiesOf(message: Message): Readonly<Record<string, string>>;
  publish(output: Output): Promise<unknown>;
  acknowledge(message: Message): Promise<unknown>;
}

export interface ProjectJob {
  /** The caller registers the tracing SDK. */
  readonly isTraced: boolean;
  readonly isKeyed: boolean;
}

interface LoopOptions extends ProjectJob {
  readonly topicName: string;
  readonly subscription: string;
  readonly round: CountingRound;
}

export class ProjectLoop<Message> {
  readonly #client: LoopClient<Message>;
  readonly #round: CountingRound;
  readonly #isKeyed: boolean;
  readonly #tracer: Tracer | undefined;
  readonly #processDuration: Histogram;
  readonly #sendDuration: Histogram;
  readonly #processAttributes: Attributes;
  readonly #sendAttributes: Attributes;
  #lastAcknowledgement: Promise<unknown> | undefined;

  constructor(client: LoopClient<Message>, { topicName, subscription, round, isTraced, isKeyed }: LoopOptions) {
    registerMetrics();
    const meter = metrics.getMeter('loop');
    this.#client = client;
    this.#round = round;
    this.#isKeyed = isKeyed;
    this.#tracer = isTraced ? trace.getTracer('loop') : undefined;
    this.#processDuration = meter.createHistogram('messaging.process.duration');
    this.#sendDuration = meter.createHistogram('messaging.client.operation.duration');
    this.#processAttributes = attributesOf(topicName, subscription);
    this.#sendAttributes = {
      'messaging.system': 'pulsar',
      'messaging.operation.name': 'send',
      'messaging.operation.type': 'send',
      'messaging.destination.name': outputOf(topicName),
    };
  }

  async run(): Promise<void> {
    const messages = new InFlight();
    while (!this.#round.isOver) {
      const message = await this.#client.receive();
      messages.add(this.#tracer === undefined ? this.#process(message) : this.#processInSpan(message, this.#tracer));
      if (messages.count >= MAX_PUBLISHES) await messages.nextEnd();
    }
    await messages.allEnded();
    await this.#lastAcknowledgement;
  }

  #processInSpan(message: Message, tracer: Tracer): Promise<void> {
    const parent = propagation.extract(ROOT_CONTEXT, this.#client.propertiesOf(message));
    const options = { kind: SpanKind.CONSUMER, attributes: this.#processAttributes };
    return tracer.startActiveSpan('process orders', options, parent, async (span) => {
      await this.#process(message);
      span.end();
    });
  }

  async #process(message: Message): Promise<void> {
    const startedMs = performance.now();
    const controller = new AbortController();
    const timer = setTimeout(() => controller.abort(), HANDLER_TIMEOUT_MS);
    const order = readOrder(this.#client.payloadOf(message));
    await charge(controller.signal);
    clearTimeout(timer);
    this.#round.count();

    const sendStartedMs = performance.now();
    const properties: Record<string, string> = {};
    const span = this.#tracer?.startSpan('send output', { kind: SpanKind.PRODUCER, attributes: this.#sendAttributes });
    if (span !== undefined) propagation.inject(trace.setSpan(context.active(), span), properties);
    await this.#client.publish({ payload: writeOrder(order), key: keyOf(order, this.#isKeyed), properties });
    span?.end();
    this.#sendDuration.record((performance.now() - sendStartedMs) / 1_000, this.#sendAttributes);

    this.#lastAcknowledgement = this.#client.acknowledge(message);
    this.#processDuration.record((performance.now() - startedMs) / 1_000, this.#processAttributes);
  }
}
