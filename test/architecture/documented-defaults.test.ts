// The defaults in the reference tables must equal the defaults in the code.
import { embedded } from 'pulsework/embedded';
import { expect, it } from 'vitest';
import { DEFAULT_BROKER_OPTIONS } from '../../src/pulsar/broker/base/broker-options.js';
import { DEFAULT_COORDINATOR_OPTIONS } from '../../src/pulsar/broker/transactions/coordinator-options.js';
import { defaultsOf } from '../../src/core/base/option-table.js';
import { DEFAULT_BACKOFF } from '../../src/core/outcome/backoff.js';
import { BATCH_OPTIONS } from '../../src/core/handler/batch-handler.js';
import { DELIVERY_PAUSE_OPTIONS } from '../../src/core/handler/delivery-pause.js';
import { DEFAULT_TRANSACTIONAL_OPTIONS } from '../../src/core/handler/transactional-options.js';
import { deadLetterTopicName, defineHandler, retryTopicName, success, type HandlerOptions } from '../../src/index.js';
import { NEGATIVE_ACK_TRACKER_DEFAULTS } from '../../src/pulsar/shared/redelivery/negative-ack-options.js';
import { HANDLER_OPTIONS } from '../../src/handlers/plan/handler-options.js';
import { planHandler, type HandlerPlan } from '../../src/handlers/plan/handler-plan.js';
import { RUNTIME_OPTIONS, resolveRuntimeOptions } from '../../src/handlers/plan/runtime-options.js';
import { DEFAULT_PULSAR_OPTIONS } from '../../src/pulsar/official/pulsar-options.js';
import { DEFAULT_BATCHING, DEFAULT_WIRE_PUBLISHER } from '../../src/pulsar/client/producer/publisher-options.js';
import { DEFAULT_WIRE_SUBSCRIPTION } from '../../src/pulsar/client/standalone/wire-consumer-options.js';
import { DEFAULT_WIRE_OPTIONS } from '../../src/pulsar/client/network/wire-options.js';
import { DEFAULT_WORKFLOWS_OPTIONS } from '../../src/workflow/base/workflows-options.js';
import { codeSpans, sectionOf, tableRows } from './markdown.js';
import { textOf } from './source-files.js';

const UNITS: Record<string, number> = {
  '': 1,
  ms: 1,
  s: 1_000,
  min: 60_000,
  days: 86_400_000,
  KiB: 1024,
  MiB: 1024 ** 2,
};

/** Parses a cell such as "30 s", "`'shared'`" or "none". Text after a semicolon is ignored. */
function parseDefault(cell: string): unknown {
  const text = cell.replace(/;.*/, '').replaceAll(/[`']/g, '');
  const [, digits, unit = ''] = /^([\d,]+) ?(\w*)$/.exec(text) ?? [];
  if (digits !== undefined) return Number(digits.replaceAll(',', '')) * (UNITS[unit] ?? NaN);
  if (text === 'true' || text === 'false') return text === 'true';
  if (text === '[]') return [];
  return cell === 'none' ? undefined : text;
}

function documentedDefaults(page: string, heading: string): Record<string, unknown> {
  const rows = tableRows(sectionOf(`docs/reference/${page}.md`, heading));
  return Object.fromEntries(
    rows.flatMap(([names = '', cell = '']) => codeSpans(names).map((name) => [name, parseDefault(cell)] as const)),
  );
}

function planOf(options: HandlerOptions = {}): HandlerPlan {
  const handler = defineHandler({ name: 'a', source: 't', subscription: 's', ...options, handle: () => success() });
  return planHandler(handler, {
    fullName: (name) => name,
    consumerName: (name) => name,
    redelivery: undefined,
    namespace: 'public/default',
    capabilities: new Set(['delayed-delivery']),
  });
}

const plan = planOf();
// The reference describes these two defaults in words.
const { topics, plugins, ...runtimeDefaults } = defaultsOf(RUNTIME_OPTIONS);
const { telemetry, attemptStore, outbox } = resolveRuntimeOptions({ transport: embedded(), handlers: [] });
const handlerDefaults = {
  ...defaultsOf(HANDLER_OPTIONS),
  type: plan.spec.type,
  initialPosition: plan.spec.initialPosition,
  concurrency: plan.concurrency,
  ordering: plan.ordering,
  timeoutMs: plan.timeoutMs,
  ackTimeoutMs: plan.ackTimeoutMs,
  deliveryPause: plan.deliveryPause,
  retryTopic: plan.retry !== undefined,
  deadLetter: plan.deadLetter,
  deadLetterTopic: deadLetterTopicName('<topic>', '<subscription>'),
  onDeadLetterRefused: plan.onDeadLetterRefused,
};

it.each<[string, string, object]>([
  ['options', 'Handler definition', { batch: plan.batch }],
  ['options', 'Handler options', handlerDefaults],
  ['options', 'redelivery', { maxDeliveries: plan.policy.maxDeliveries }],
  ['options', 'exponentialBackoff', DEFAULT_BACKOFF],
  ['options', 'batch', defaultsOf(BATCH_OPTIONS)],
  ['options', 'deliveryPause', defaultsOf(DELIVERY_PAUSE_OPTIONS)],
  ['options', 'transactional', DEFAULT_TRANSACTIONAL_OPTIONS],
  ['options', 'Runtime.start', { ...runtimeDefaults, telemetry, attemptStore, outbox }],
  ['client-options', 'Connection options', DEFAULT_WIRE_OPTIONS],
  ['options', 'Worker options', DEFAULT_WORKFLOWS_OPTIONS],
])('%s.md documents the actual defaults under "%s"', (page, heading, defaults) => {
  expect(documentedDefaults(page, heading)).toMatchObject(defaults);
});

it.each<[string, object]>([
  ['src/pulsar/official/pulsar-options.ts', DEFAULT_PULSAR_OPTIONS],
  ['src/pulsar/broker/base/broker-options.ts', DEFAULT_BROKER_OPTIONS],
  ['src/pulsar/broker/transactions/coordinator-options.ts', DEFAULT_COORDINATOR_OPTIONS],
  ['src/pulsar/client/producer/publisher-options.ts', { ...DEFAULT_WIRE_PUBLISHER, ...DEFAULT_BATCHING }],
  ['src/pulsar/client/standalone/wire-consumer-options.ts', DEFAULT_WIRE_SUBSCRIPTION],
  ['src/pulsar/shared/redelivery/negative-ack-options.ts', NEGATIVE_ACK_TRACKER_DEFAULTS],
])('the docstrings in %s state the actual defaults', (path, defaults) => {
  const tags = textOf(path).matchAll(/@default ([^\n*]*)\s*\*\/\s*readonly (\w+)\?/g);
  const stated = [...tags].map(([, text = '', name = '']) => [name, parseDefaultTag(text)]);

  expect(Object.fromEntries(stated)).toMatchObject(defaults);
});

/** Parses the start of a tag such as "5 minutes, as in Pulsar" or "5 MiB minus 64 KiB: ...". */
function parseDefaultTag(text: string): unknown {
  const [value = '', less] = text
    .trim()
    .replace(/[,:] [^]*/, '')
    .replace(/seconds?/, 's')
    .replace(/minutes?/, 'min')
    .split(' minus ');
  return less === undefined ? parseDefault(value) : Number(parseDefault(value)) - Number(parseDefault(less));
}

it('handler defaults that depend on other options are as documented', () => {
  expect(documentedDefaults('options', 'Handler options')).toMatchObject({
    prefetch: 'same as concurrency',
    abandonAfterMs: 'same as timeoutMs',
    deadLetterSubscription: 'same as subscription',
    delayedDelivery: 'auto',
  });
  expect(planOf({ concurrency: 7 }).spec.prefetch).toBe(7);
  expect(planOf({ timeoutMs: 7_000 }).abandonAfterMs).toBe(7_000);
  expect(plan).toMatchObject({ deadLetterSubscription: 's', delaysInClient: false });
  expect(planOf({ type: 'exclusive' })).toMatchObject({ concurrency: 1, delaysInClient: true });
  expect(planOf({ type: 'failover' })).toMatchObject({ concurrency: 1, delaysInClient: true });
  expect(sectionOf('docs/reference/options.md', 'Handler options')).toContain(
    retryTopicName('<topic>', '<subscription>'),
  );
});
