// The values that each option takes in the generated applications, and the combinations that startup must reject.
import {
  consoleLogger,
  fixedBackoff,
  hours,
  minutes,
  on,
  retry,
  table,
  topic,
  type Codec,
  type Plugin,
} from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { openTelemetry } from 'pulsework/otel';
import { jsonSchemaCodec } from 'pulsework/schemas';
import { memoryAttemptStore } from 'pulsework/testing';
import { stepLimit } from 'pulsework/workflow';
import { z } from 'zod';
import { UNSET, type Levels, type Row, type Rule } from './covering-array.js';
import { testCodec } from '../../support/workflow/test-codec.js';

export class BankError extends Error {}
export class BankDown extends Error {}

/** A value with a label of its own. Each config creates it anew, as a new process would. */
class Labelled {
  constructor(
    readonly label: string,
    readonly create: () => unknown,
  ) {}
}
const as = (label: string, create: () => unknown): Labelled => new Labelled(label, create);
const set = (create: () => unknown): Labelled[] => [as('set', create)];

/** An object that holds the options below this path. */
const OBJECT = as('object', () => ({}));
/** `application.ts` builds the value, because it needs the application's topics or stores. */
const BUILT = set(() => true);

/** Trims its input, which shows whether a topic published the validator's result. */
export const Note = z.object({ text: z.string().trim() });
const NOTE_RECORD = { type: 'record', name: 'Note', fields: [{ name: 'text', type: 'string' }] } as const;
const plainText: Codec<{ text: string }> = {
  name: 'plain-text',
  encode: ({ text }) => Buffer.from(text),
  decode: (bytes) => ({ text: Buffer.from(bytes).toString() }),
};

/** The names of the plugins that each delivery passed through. */
export const pluginsOf = new WeakMap<object, string[]>();
const marking = (name: string): Plugin => ({
  name,
  aroundHandler(delivery, next) {
    pluginsOf.set(delivery, [...(pluginsOf.get(delivery) ?? []), name]);
    return next();
  },
});

const tables = set(() => [table(topic('prices'))]);
const backoff = set(() => fixedBackoff(10));
const redact = set(() => [/secret-\d+/g]);

/**
 * Each option is also left unset. Timeouts are long, so that a busy machine does not reach them, and limits are low, so
 * that three messages do. An option that restricts others lists a harmless value too.
 */
export const SAMPLES: Readonly<Record<string, readonly unknown[]>> = {
  'handler.source': ['array', 'name', 'pattern'],
  'handler.type': ['shared', 'key-shared', 'failover', 'exclusive'],
  'handler.initialPosition': ['latest'],
  'handler.concurrency': [1, 3],
  'handler.maxPendingSettlements': [0, 1],
  'handler.maxPendingSettlementBytes': [1],
  'handler.ordering': ['none', 'key', 'partition'],
  'handler.prefetch': [1],
  'handler.consumer': [OBJECT],
  'handler.consumer.consumerName': ['billing-1'],
  'handler.consumer.priorityLevel': [1],
  'handler.consumer.subscriptionProperties': [{ team: 'billing' }],
  'handler.consumer.readCompacted': [true, false],
  'handler.consumer.replicateSubscriptionState': [true],
  'handler.consumer.stickyRanges': [[{ start: 0, end: 65_535 }]],
  'handler.redelivery': [OBJECT],
  'handler.redelivery.maxDeliveries': [2],
  'handler.redelivery.backoff': backoff,
  'handler.timeoutMs': [minutes(5)],
  'handler.abandonAfterMs': [minutes(1)],
  'handler.onError': set(() => [on(BankError, (error) => retry(error, { backoff: fixedBackoff(5) }))]),
  'handler.outage': [OBJECT],
  'handler.outage.errors': set(() => [BankDown]),
  'handler.outage.retryAfterMs': [10],
  'handler.idempotent': [OBJECT],
  'handler.idempotent.leaseMs': [minutes(1)],
  'handler.idempotent.scope': ['payments'],
  'handler.effects': [OBJECT],
  'handler.effects.key': set(() => textOfDelivery),
  'handler.effects.scope': ['payments'],
  'handler.transactional': [true, false, OBJECT],
  'handler.transactional.timeoutMs': [minutes(1)],
  'handler.transactional.group': [true, false],
  'handler.tables': tables,
  'handler.publishes': BUILT,
  'handler.deadLetter': ['publish', 'skip', 'block'],
  'handler.when': [{ text: ['flaky', 'ok', 'bad'] }],
  'handler.whenProperty': [{ kind: 'order' }],
  'handler.unmatched': ['fail', 'skip'],
  'handler.onDeadLetter': ['continue', 'block-key'],
  'handler.orderedNegativeAck': ['disabled', 'best-effort', 'required'],
  'handler.deadLetterTopic': ['failures'],
  'handler.deadLetterSubscription': ['operators', false],
  'handler.onDeadLetterRefused': [{ fallbackTopic: 'spare' }, as('function', () => () => 'hold')],
  'handler.retryTopic': [true, 'retries', false],
  'handler.ackTimeoutMs': [minutes(10)],
  'handler.ackTimeoutBackoff': backoff,
  'handler.delayedDelivery': ['client', 'broker'],
  'handler.maxHeld': [2],
  'handler.maxHeldBytes': [1],
  'handler.maxPayloadBytes': [1_000],
  'handler.maxLaneMessages': [1],
  'handler.fairness': [OBJECT],
  'handler.fairness.by': set(() => () => 'tenant'),
  'handler.fairness.maxConcurrent': [1],
  'handler.fairness.ratePerSecond': [100],
  'handler.deliveryPause': [OBJECT],
  'handler.deliveryPause.windowSize': [1],
  'handler.deliveryPause.failureRatio': [0.5],
  'handler.deliveryPause.initialDelayMs': [10],
  'handler.deliveryPause.maxDelayMs': [1_000],
  'handler.deliveryPause.multiplier': [1],
  'handler.redact': redact,
  'handler.plugins': set(() => [marking('handler')]),
  'handler.batch': [OBJECT],
  'handler.batch.maxMessages': [2],
  'handler.batch.maxWaitMs': [0],
  'handler.batch.maxBytes': [1],
  'handler.batch.maxMessagesPerKey': [1, 2],
  'class.name': ['Payments'],
  'class.scope': ['singleton', 'message'],

  'topic.partitions': [3],
  'topic.payload': set(() => Note),
  'topic.codec': [
    as('avro', () => avroCodec(NOTE_RECORD)),
    as('json-schema', () => jsonSchemaCodec(NOTE_RECORD)),
    as('custom', () => plainText),
  ],
  'topic.encode': ['output'],
  'topic.tombstones': [true],
  'topic.producer': [OBJECT],
  'topic.producer.producerName': ['billing-1'],
  'topic.producer.compression': ['lz4', 'zlib', 'zstd', 'snappy'],
  'topic.producer.batching': [true, false, OBJECT],
  'topic.producer.batching.maxMessages': [2],
  'topic.producer.batching.maxBytes': [1_000],
  'topic.producer.batching.maxDelayMs': [5],
  'topic.producer.batching.byKey': [false],
  'topic.producer.chunking': [true, false],
  'topic.producer.sendTimeoutMs': [minutes(1)],
  'topic.producer.accessMode': ['exclusive', 'wait-for-exclusive', 'exclusive-with-fencing'],
  'topic.producer.replicationClusters': [[]],
  'topic.producer.keyHash': ['murmur3', 'boost'],
  'topic.producer.encryptWith': [['billing']],

  'runtime.resolve': ['function', 'inversify'],
  'runtime.tables': tables,
  'runtime.namespace': ['acme/prod'],
  'runtime.topics': set(() => (name: string) => `eu-${name}`),
  'runtime.redelivery': [OBJECT],
  'runtime.redelivery.maxDeliveries': [3],
  'runtime.redelivery.backoff': backoff,
  'runtime.onError': set(() => [on(BankError, (error) => retry(error, { backoff: fixedBackoff(5) }))]),
  'runtime.plugins': set(() => [marking('runtime')]),
  'runtime.logger': set(() => consoleLogger({ level: 'debug', write: () => {} })),
  'runtime.maxLogRepeats': [1],
  'runtime.telemetry': set(() => openTelemetry()),
  'runtime.attemptStore': set(() => memoryAttemptStore()),
  'runtime.outbox': BUILT,
  'runtime.drainDeadlineMs': [as('Infinity', () => Infinity)],
  'runtime.callTimeoutMs': [minutes(1)],
  'runtime.duplicateWindowMs': [0],
  'runtime.clock': BUILT,
  'runtime.status': [true],
  'runtime.replicateSubscriptionState': [true],
  'runtime.currentDelivery': [true],
  'runtime.random': BUILT,
  'runtime.workflowCodec': set(() => testCodec()),
  'runtime.health': [false, { port: 0 }],
  'runtime.only': BUILT,
  'runtime.onStart': BUILT,
  'runtime.onStop': BUILT,

  'runtime.workflows': [OBJECT],
  'runtime.workflows.resolve': ['function', 'inversify'],
  'runtime.workflows.schedules': set(() => [
    { workflow: 'ship', id: 'leap', cron: '0 0 29 2 *', input: { text: 'leap' } },
  ]),
  'runtime.workflows.concurrency': [1],
  'runtime.workflows.stepConcurrency': [1],
  'runtime.workflows.leaseMs': [minutes(1)],
  'runtime.workflows.scanIntervalMs': [200],
  'runtime.workflows.retentionMs': [hours(1)],
  'runtime.workflows.determinismGuard': ['warn', 'off'],
  'runtime.workflows.redact': redact,
  'workflow.publishes': BUILT,
  'workflow.result': set(() => z.string()),
  'workflow.signals': set(() => ({ packed: z.string() })),
  'workflow.queries': set(() => ({ stage: z.string() })),
  'workflow.updates': set(() => ({ address: { input: z.string(), result: z.string() } })),
  'workflow.streams': set(() => ({ progress: z.string() })),
  'workflow.timeoutMs': [3_600_000],
  'workflow.graceMs': [60_000],
  'workflow.idReuse': ['after-failure', 'after-end'],
  'workflow.patches': [{ current: ['insured'], retired: ['tracked'] }],
  'workflow.onStepExhausted': ['hold'],
  'workflow.stepTimeoutMs': [minutes(5)],
  'workflow.outage': set(() => [{ dependency: 'bank', errors: [BankDown] }]),
  'workflow.waive': [['no-mutation-in-step']],
  'workflow.limits': [OBJECT],
  'workflow.limits.concurrency': [1],
  'workflow.limits.rate': [{ limit: 1, perMs: 20 }],
  'workflow.limits.perKey': set(() => ({ key: () => 'tenant', concurrency: 1 })),
  'workflow.triggers': [OBJECT],
  'workflow.triggers.subscription': ['shipping'],
  'workflow.triggers.initialPosition': ['latest'],
  'workflow.triggers.input': set(() => () => ({ text: 'mapped' })),
  'workflow.triggers.attributes': set(() => () => ({ shop: 'north' })),
  'step.redelivery': [OBJECT],
  'step.redelivery.maxDeliveries': [2],
  'step.redelivery.backoff': backoff,
  'step.timeoutMs': [minutes(5)],
  'step.heartbeatTimeoutMs': [minutes(5)],
  'step.compensate': BUILT,
  'step.onCancel': ['rerun'],
  'step.onExhausted': ['hold'],
  'step.limit': set(() => stepLimit('printer', { concurrency: 1, rate: { limit: 100, perMs: minutes(1) } })),
  'step.remote': [OBJECT],
  'step.remote.result': set(() => z.string()),
  'step.remote.message': [{ key: 'depot' }],
};

/** Required options, and those that follow from others. `application.ts` sets them wherever they apply. */
export const ALWAYS_SET: readonly string[] = [
  ...['name', 'subscription', 'handle', 'payload', 'codec'].map((name) => `handler.${name}`),
  ...['outage.dependency', 'idempotent.key', 'idempotent.store', 'idempotent.ttlMs'].map((name) => `handler.${name}`),
  ...['handler.effects.store', 'handler.effects.ttlMs', 'class.subscription'],
  ...['transport', 'handlers', 'connection', 'references'].map((name) => `runtime.${name}`),
  ...['runtime', 'store', 'definitions'].map((name) => `runtime.workflows.${name}`),
  ...['workflow.version', 'workflow.input', 'workflow.triggers.id', 'step.remote.topic', 'step.remote.input'],
];

export function textOfDelivery({ payload }: { readonly payload: unknown }): string {
  return (payload as { text: string }).text;
}

function labelOf(sample: unknown): string {
  if (sample instanceof Labelled) return sample.label;
  return typeof sample === 'string' ? sample : JSON.stringify(sample);
}

export const LEVELS: Levels = Object.fromEntries(
  Object.entries(SAMPLES).map(([path, samples]) => [path, [UNSET, ...samples.map(labelOf)]]),
);

const parentOf = (path: string): string => path.slice(0, path.lastIndexOf('.'));

/** The options that a row sets below `path`, as a nested object. */
export function optionsAt(row: Row, path: string): Record<string, unknown> {
  const own = Object.keys(row).filter((key) => row[key] !== UNSET && parentOf(key) === path);
  const entries = own.map((key) => {
    const sample = SAMPLES[key]!.find((each) => labelOf(each) === row[key]);
    const value = sample === OBJECT ? optionsAt(row, key) : sample instanceof Labelled ? sample.create() : sample;
    return [key.slice(path.length + 1), value] as const;
  });
  return Object.fromEntries(entries);
}

const except = (path: string, ...labels: string[]) => ({
  [path]: LEVELS[path]!.filter((label) => !labels.includes(label)),
});
const isSet = (path: string) => except(path, UNSET, 'false');
const isUnset = (path: string) => ({ [path]: [UNSET] });

/** A nested option exists only inside its object. */
export const NESTING: readonly Rule[] = Object.keys(SAMPLES).flatMap((path) => {
  const parent = parentOf(path).replace(/^(workflow|step)$/, 'runtime.workflows');
  return parent in SAMPLES ? [{ ...except(path, UNSET), ...except(parent, OBJECT.label) }] : [];
});

const ordered = { 'handler.ordering': ['key', 'partition'] };
const singleConsumer = { 'handler.type': ['failover', 'exclusive'] };
const severalPerKey = { 'handler.batch.maxMessagesPerKey': ['2'] };
const orderedNack = { 'handler.orderedNegativeAck': ['best-effort', 'required'] };

/**
 * Startup must reject these combinations with a message that names each option, and must accept all others. Release
 * 76e3c06c rejects them too, or lacks an option. A further conflict between its options would break compatibility.
 */
export const CONFLICTS: readonly Rule[] = [
  { 'handler.ordering': ['key'], 'handler.type': [UNSET, 'shared'] },
  { 'handler.ordering': ['partition'], 'handler.type': [UNSET, 'shared', 'key-shared'] },
  { 'handler.type': ['key-shared'], ...isUnset('handler.ordering') },
  { 'handler.onDeadLetter': ['block-key'], 'handler.ordering': [UNSET, 'none'] },
  { 'handler.deadLetter': ['block'], ...ordered },
  { ...orderedNack, ...except('handler.type', 'key-shared') },
  { ...orderedNack, ...except('handler.ordering', 'key') },
  { ...isSet('handler.retryTopic'), ...ordered },
  { ...isSet('handler.retryTopic'), ...singleConsumer },
  { 'handler.retryTopic': ['true'], 'handler.source': ['pattern'] },
  { ...isSet('handler.ackTimeoutMs'), ...ordered },
  { ...isSet('handler.ackTimeoutMs'), ...singleConsumer },
  { ...isSet('handler.ackTimeoutBackoff'), ...isUnset('handler.ackTimeoutMs') },
  { ...isSet('workflow.graceMs'), ...isUnset('workflow.timeoutMs') },
  { ...isSet('handler.abandonAfterMs'), ...isUnset('handler.timeoutMs') },
  { ...isSet('handler.consumer.readCompacted'), ...except('handler.type', 'failover', 'exclusive') },
  { ...isSet('handler.consumer.stickyRanges'), ...except('handler.type', 'key-shared') },
  { ...isSet('handler.effects'), ...isSet('handler.idempotent') },
  { ...isSet('handler.effects'), ...isSet('handler.transactional') },
  { ...isSet('handler.effects'), ...isSet('handler.batch') },
  { ...isSet('handler.transactional'), 'handler.ordering': ['key'] },
  { ...isSet('handler.when'), ...isSet('handler.batch') },
  { ...isSet('handler.whenProperty'), ...isSet('handler.batch') },
  { ...isSet('handler.when'), ...isSet('handler.whenProperty') },
  {
    ...isSet('handler.fairness'),
    ...isUnset('handler.fairness.maxConcurrent'),
    ...isUnset('handler.fairness.ratePerSecond'),
  },
  { ...isSet('handler.fairness.maxConcurrent'), 'handler.ordering': ['key'], ...isUnset('handler.fairness.by') },
  { ...severalPerKey, 'handler.ordering': [UNSET, 'none'] },
  { ...severalPerKey, ...isSet('handler.idempotent') },
  { ...severalPerKey, ...isSet('handler.fairness') },
  { ...isSet('topic.producer.chunking'), ...isSet('topic.producer.batching') },
];
