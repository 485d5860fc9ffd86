// Random producers and consumers that register and change a topic's schema, on the embedded broker and on a real one.
// Where Pulsar rejects a schema, the embedded broker must reject it too, or warn that Pulsar would.
import { TransportError, type Logger, type SchemaInfo, type Transport } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { wire } from 'pulsework/wire';
import { scattered } from '../../support/seeded.js';
import type { SharedPulsar } from '../../support/servers/real-pulsar/shared-pulsar.js';
import { AvroChanges } from './avro-changes.js';

const STEPS = 16;
const TOPIC = 'persistent://public/default/schemas';
const REJECTED = 'SCHEMA_INCOMPATIBLE';

export interface SchemaStep {
  /** `publish` also sends a message. */
  readonly do: 'produce' | 'publish' | 'subscribe';
  readonly schema: SchemaInfo | undefined;
  /** Whether the producer or consumer stays connected. */
  readonly stays: boolean;
}

export interface JudgedStep {
  readonly step: SchemaStep;
  /** `accepted`, `warned`, or an error code. */
  readonly outcome: string;
  /** The topic's latest schema afterwards, had a warned step been rejected. */
  readonly latest: SchemaInfo | undefined;
}

/** Generates the steps and runs them on the embedded broker. Each schema is a change to the latest registered one. */
export async function schemaStepsFrom(seed: number): Promise<readonly JudgedStep[]> {
  const random = scattered(seed);
  const changes = new AvroChanges(random);
  const type = random() < 0.7 ? 'avro' : 'json';
  const judged: JudgedStep[] = [];
  let record = changes.record();
  while (judged.length < STEPS) {
    const isFirst = judged.at(-1)?.latest === undefined;
    const next = random() < 0.2 ? changes.changed(changes.changed(record)) : changes.changed(record);
    const own = { type: !isFirst && random() < 0.04 ? 'protobuf' : type, definition: JSON.stringify(next) };
    const schema = random() < (isFirst ? 0.5 : 0.04) ? undefined : own;
    const action = (['subscribe', 'subscribe', 'publish', 'produce', 'produce'] as const)[Math.floor(random() * 5)]!;
    const result = await judge(judged, { do: action, schema, stays: isFirst && random() < 0.3 });
    judged.push(result);
    if (result.latest?.definition === own.definition) record = next;
  }
  return judged;
}

/** @returns What differs at the first step with a difference. */
export async function schemaDifferences(
  judged: readonly JudgedStep[],
  pulsar: SharedPulsar,
): Promise<readonly string[]> {
  const topic = pulsar.newTopic('schemas');
  const transport = wire({ serviceUrl: pulsar.serviceUrl });
  try {
    let before: SchemaInfo | undefined;
    for (const [at, { step, outcome, latest }] of judged.entries()) {
      const actual = await perform(transport, topic, step);
      const registered = await transport.schemaOf(topic);
      const context = [`step ${at}: ${JSON.stringify(step)}`, `the latest schema before: ${JSON.stringify(before)}`];
      if (actual !== (outcome === 'warned' ? REJECTED : outcome)) {
        return [`a schema is ${outcome} on the embedded broker and ${actual} on Pulsar`, ...context];
      }
      if (registered?.definition !== latest?.definition) {
        return [`the latest schema is ${latest?.definition}, but ${registered?.definition} on Pulsar`, ...context];
      }
      before = latest;
    }
    return [];
  } finally {
    await transport.close();
    await pulsar.admin.deleteTopic(topic).catch(() => undefined);
  }
}

/** Uses a new broker for each step, because a warned step changes the embedded broker but not Pulsar. */
async function judge(earlier: readonly JudgedStep[], step: SchemaStep): Promise<JudgedStep> {
  let warnings = 0;
  const ignore = (): void => undefined;
  const logger: Logger = { debug: ignore, info: ignore, warn: () => void (warnings += 1), error: ignore };
  const transport = embedded({ clock: new FakeClock(), logger });
  try {
    for (const each of earlier) if (each.outcome === 'accepted') await perform(transport, TOPIC, each.step);
    const outcome = await perform(transport, TOPIC, step);
    if (warnings > 0) return { step, outcome: 'warned', latest: earlier.at(-1)?.latest };
    return { step, outcome, latest: await transport.schemaOf(TOPIC) };
  } finally {
    await transport.close();
  }
}

async function perform(
  transport: Transport,
  topic: string,
  { do: action, schema, stays }: SchemaStep,
): Promise<string> {
  try {
    if (action === 'subscribe') {
      const spec = { subscription: 's', consumerName: 'c', type: 'shared', initialPosition: 'earliest' } as const;
      const subscription = await transport.subscribe({ ...spec, topics: [topic], prefetch: 1, schema });
      if (!stays) await subscription.close();
    } else {
      const publisher = await transport.publisher(topic, { schema });
      if (action === 'publish') {
        await publisher.publish({ payload: new Uint8Array(1), properties: {} }, publisher.nextSequenceId());
      }
      if (!stays) await publisher.close();
    }
    return 'accepted';
  } catch (error) {
    if (error instanceof TransportError) return error.code;
    throw error;
  }
}
