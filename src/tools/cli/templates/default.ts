// The default project of `pulsework init`: decorated classes, Inversify, a workflow, telemetry and deployment files.
import { agentInstructions } from './agent-instructions.js';
import { deploymentFiles } from './deployment.js';
import { SAMPLE_ORDERS, TEST_COMMAND, TSCONFIG, type Template } from './template.js';

const SOURCE_TEXT_BY_PATH = {
  'pulsework.config.ts': `import 'reflect-metadata';
import { inversifyResolver } from 'pulsework/inversify';
import { defineConfig } from 'pulsework/operations';
import { openTelemetry } from 'pulsework/otel';
import { Billing } from './src/billing.js';
import { container } from './src/container.js';
import { pool, workflowStore } from './src/database.js';
import { meterProvider, scrapeMetrics } from './src/metrics.js';
import { Shipping } from './src/shipping.js';
import { flushTraces } from './src/tracing.js';

export default defineConfig({
  namespace: process.env.PULSEWORK_NAMESPACE || 'public/default',
  handlers: [Billing],
  // Without an attemptStore, one message that kills its process stops every worker in turn.
  // The store writes to the database for every message, which slows a fast handler.
  workflows: { store: workflowStore, definitions: [Shipping] },
  resolve: inversifyResolver(container),
  telemetry: openTelemetry({ meterProvider }),
  status: true,
  health: { metrics: scrapeMetrics },
  onStop: () => Promise.all([flushTraces(), pool?.end()]),
});
`,
  'src/billing.ts': `import { inject } from 'inversify';
import { ServiceOutage, minutes, poison, success, topic, type Delivery } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { z } from 'zod';
import { Bank } from './bank.js';

const Order = z.object({ id: z.string(), cents: z.int(), currency: z.string() });
export const Receipt = z.object({ orderId: z.string() });
export const orders = topic('orders', { payload: Order });
export const receipts = topic('receipts', { payload: Receipt });

const CURRENCIES = ['USD'];

// While the bank is unreachable, orders wait instead of becoming dead letters.
@Handler({ subscription: 'billing', outage: [{ dependency: 'bank', errors: [ServiceOutage] }] })
export class Billing {
  constructor(@inject(Bank) private readonly bank: Bank) {}

  @Subscribe(orders, { publishes: [receipts], timeoutMs: minutes(5) })
  async charge({ payload: order, signal }: Delivery<z.infer<typeof Order>>) {
    if (!CURRENCIES.includes(order.currency)) return poison(\`unsupported currency \${order.currency}\`);
    await this.bank.charge(order.id, signal);
    return success(receipts.message({ orderId: order.id }));
  }
}
`,
  'src/bank.ts': `import { injectable } from 'inversify';

// Stands in for a payment provider. A real one passes the signal to its requests,
// and looks for an earlier payment: see node_modules/pulsework/docs/guides/workflows/payments.md.
@injectable()
export class Bank {
  async charge(orderId: string, _signal: AbortSignal): Promise<void> {
    console.log(\`charged \${orderId}\`);
  }
}
`,
  'src/courier.ts': `import { injectable } from 'inversify';

// Stands in for a parcel service. A real one skips a parcel that it has already sent,
// finds that parcel by its order, and passes the signal to its requests.
@injectable()
export class Courier {
  async book(orderId: string, _idempotencyKey: string, _signal: AbortSignal): Promise<string> {
    return \`booking-\${orderId}\`;
  }

  async cancel(bookingId: string, _idempotencyKey: string, _signal: AbortSignal): Promise<void> {
    console.log(\`cancelled \${bookingId}\`);
  }

  async ship(orderId: string, _idempotencyKey: string, _signal: AbortSignal): Promise<string> {
    console.log(\`shipped \${orderId}\`);
    return \`parcel-\${orderId}\`;
  }

  async findParcel(_orderId: string, _signal: AbortSignal): Promise<string | undefined> {
    return undefined;
  }

  // A real one waits as long as its client's timeout, because a crashed worker's request may still be on its way.
  async waitForOpenRequests(_signal: AbortSignal): Promise<void> {}
}
`,
  'src/shipping.ts': `import { inject } from 'inversify';
import { ServiceOutage, minutes, poison, seconds } from 'pulsework';
import { Workflow, startOn, type ExtendedFlow, type ExtendedStep } from 'pulsework/workflow';
import type { z } from 'zod';
import { Receipt, receipts } from './billing.js';
import { Courier } from './courier.js';

// Each receipt starts one workflow. After a restart, the workflow continues from its last finished step.
@Workflow('shipping', {
  version: 1,
  input: Receipt,
  // An attempt that takes longer is aborted and retried. Keep this far above the slowest step.
  stepTimeoutMs: minutes(5),
  // While the courier is unreachable, steps wait instead of using their attempts.
  outage: [{ dependency: 'courier', errors: [ServiceOutage] }],
  triggers: [startOn(receipts, { id: ({ payload }) => payload.orderId })],
})
export class Shipping {
  constructor(@inject(Courier) private readonly courier: Courier) {}

  async run(flow: ExtendedFlow<Shipping>, { orderId }: z.infer<typeof Receipt>): Promise<string> {
    // Each step says what happens to it if the workflow fails or is cancelled.
    await flow.step('pack', () => console.log(\`packed \${orderId}\`), { compensate: 'unnecessary' });
    // Call services only inside a step, which records the result.
    await flow.step('book', ({ idempotencyKey, signal }) => this.courier.book(orderId, idempotencyKey, signal), {
      // Runs even if the courier's first answers were lost.
      compensate: (bookingId, { idempotencyKey, signal }) => this.courier.cancel(bookingId, idempotencyKey, signal),
    });
    await flow.sleep('wait for the courier', seconds(3));
    // The point of no return: once this step has succeeded, nothing is undone.
    return flow.step('ship', (step) => this.ship(orderId, step), { compensate: 'impossible' });
  }

  private async ship(orderId: string, { idempotencyKey, signal, isRollbackPending }: ExtendedStep) {
    if (!isRollbackPending) return this.courier.ship(orderId, idempotencyKey, signal);
    // A cancellation repeats the step to learn its result, and that attempt must not ship the order.
    await this.courier.waitForOpenRequests(signal);
    return (await this.courier.findParcel(orderId, signal)) ?? poison('not shipped');
  }
}
`,
  'src/container.ts': `import { Container } from 'inversify';
import { Bank } from './bank.js';
import { Courier } from './courier.js';

// Bind your services here. Handler and workflow classes need no binding.
export const container = new Container();
container.bind(Bank).toSelf().inSingletonScope();
container.bind(Courier).toSelf().inSingletonScope();
`,
  'src/database.ts': `import { mkdirSync } from 'node:fs';
import pg from 'pg';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { sqliteWorkflowStore } from 'pulsework/sqlite';

const connectionString = process.env.DATABASE_URL;
// A file in a container is lost at the next deploy, together with the workflows that wait in it.
if (!connectionString && process.env.NODE_ENV === 'production') {
  throw new Error('set DATABASE_URL to the PostgreSQL database that stores the workflows');
}

export const pool = connectionString ? new pg.Pool({ connectionString }) : undefined;
// Without a listener, a lost idle connection crashes the process.
pool?.on('error', (error) => console.error(\`database connection lost: \${error.message}\`));

// During development, the workflows are stored in SQLite unless DATABASE_URL is set.
if (!pool) mkdirSync('.pulsework', { recursive: true });
// A workflow id runs once per store, so the development broker and a cluster must not share a file.
const path = process.env.PULSEWORK_DEV ? '.pulsework/dev-workflows.db' : '.pulsework/workflows.db';
export const workflowStore = pool ? postgresWorkflowStore({ pool }) : sqliteWorkflowStore({ path });
`,
  'src/metrics.ts': `import { PrometheusExporter, PrometheusSerializer } from '@opentelemetry/exporter-prometheus';
import { MeterProvider } from '@opentelemetry/sdk-metrics';

const exporter = new PrometheusExporter({ preventServerStart: true });
export const meterProvider = new MeterProvider({ readers: [exporter] });

// The worker serves this at /metrics, next to its probes.
export async function scrapeMetrics(): Promise<string> {
  return new PrometheusSerializer().serialize((await exporter.collect()).resourceMetrics);
}
`,
  'src/tracing.ts': `import { context, propagation, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { W3CTraceContextPropagator } from '@opentelemetry/core';
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-http';
import { defaultResource, detectResources, envDetector } from '@opentelemetry/resources';
import { BatchSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace';

// To export traces, set OTEL_EXPORTER_OTLP_ENDPOINT to a collector such as http://localhost:4318.
// OTEL_SERVICE_NAME names this service in them.
const provider = process.env.OTEL_EXPORTER_OTLP_ENDPOINT ? startTracing() : undefined;

function startTracing(): TracerProvider {
  const resource = defaultResource().merge(detectResources({ detectors: [envDetector] }));
  const spanProcessors = [new BatchSpanProcessor({ exporter: new OTLPTraceExporter() })];
  const tracerProvider = new TracerProvider({ resource, spanProcessors });
  trace.setGlobalTracerProvider(tracerProvider);
  propagation.setGlobalPropagator(new W3CTraceContextPropagator());
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  return tracerProvider;
}

// Sends the last spans. An unreachable collector must not fail the shutdown.
export async function flushTraces(): Promise<void> {
  await provider?.forceFlush().catch((error: unknown) => console.error(\`could not export traces: \${error}\`));
}
`,
  'src/billing.test.ts': `import assert from 'node:assert/strict';
import { test } from 'node:test';
import { minutes } from 'pulsework';
import { testFleet, testRuntime } from 'pulsework/testing';
import config from '../pulsework.config.js';
import { orders, receipts } from './billing.js';
import { workflowStore } from './database.js';
import { Shipping } from './shipping.js';

test('a paid order is shipped, and an unknown currency is dead-lettered', async (t) => {
  // Commit this file. The test fails if a step returns a different value from the one that waiting runs hold.
  const stepResults = { file: 'step-results.json', test: t.name };
  // "strict" continues each workflow from its history after every step, as after a restart.
  const kit = await testRuntime({ ...config, strict: true, stepResults });
  t.after(() => kit.close());

  await kit.publish(orders, { id: 'A-1', cents: 4200, currency: 'USD' });
  await kit.publish(orders, { id: 'A-2', cents: 1500, currency: 'XXX' });
  await kit.advanceBy(minutes(1));

  assert.deepEqual(kit.published(receipts)[0]?.payload, { orderId: 'A-1' });
  assert.equal((await kit.workflows.describe(Shipping, 'A-1'))?.status, 'completed');
  assert.equal(kit.deadLetters(orders)[0]?.reason, 'unsupported currency XXX');
});

test('an order in flight is shipped through a rolling deploy', async (t) => {
  // When you change a workflow, keep a copy of its deployed class and list that copy here.
  const deployed = { ...config, workflows: { store: workflowStore, definitions: [Shipping] } };
  const stepResults = { file: 'step-results.json', test: t.name };
  const fleet = await testFleet(deployed, { strict: true, stepResults });
  t.after(() => fleet.close());

  await fleet.publish(orders, { id: 'A-1', cents: 4200, currency: 'USD' });
  await fleet.deploy(config, { pauseMs: 500 });

  assert.equal(await fleet.workflows.handle(Shipping, 'A-1').result(), 'parcel-A-1');
  assert.equal(fleet.published(receipts).length, 1);
});
`,
  'src/shipping.test.ts': `import 'reflect-metadata';
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checkSaga, type SagaScenario } from 'pulsework/testing';
import type { Courier } from './courier.js';
import { Shipping } from './shipping.js';

function newScenario(): SagaScenario {
  // Like a real courier, this one does the work again unless it knows the key.
  const bookings = new Set<string>();
  const parcels = new Set<string>();
  const add = (work: Set<string>, idempotencyKey: string) => {
    work.add(idempotencyKey);
    return idempotencyKey;
  };
  const courier: Courier = {
    book: async (_orderId, idempotencyKey) => add(bookings, idempotencyKey),
    cancel: async (bookingId) => void bookings.delete(bookingId),
    ship: async (_orderId, idempotencyKey) => add(parcels, idempotencyKey),
    findParcel: async () => [...parcels][0],
    waitForOpenRequests: async () => undefined,
  };
  const resolveShipping = () => new Shipping(courier);
  return {
    definitions: [Shipping],
    resolve: () => resolveShipping,
    events: [{ afterMs: 0, workflow: Shipping, id: 'A-1', start: { orderId: 'A-1' } }],
    check({ status }) {
      if (status === 'stuck') return;
      const count = status === 'completed' ? 1 : 0;
      assert.deepEqual({ bookings: bookings.size, parcels: parcels.size }, { bookings: count, parcels: count });
    },
  };
}

// Refuses each step, loses its answer, and cancels the order before, during and after it.
test('an order is shipped once or undone, whatever stops it', async (t) => {
  t.mock.method(console, 'log', () => undefined);

  await checkSaga(newScenario);
});
`,
  'step-results.json': `{
  "shipping version 1, id A-1, test: a paid order is shipped, and an unknown currency is dead-lettered": {
    "step book": "booking-A-1",
    "step pack": "<undefined>",
    "step ship": "parcel-A-1"
  },
  "shipping version 1, id A-1, test: an order in flight is shipped through a rolling deploy": {
    "step book": "booking-A-1",
    "step pack": "<undefined>",
    "step ship": "parcel-A-1"
  }
}
`,
  'orders.ndjson': SAMPLE_ORDERS,
};

const OXLINT_CONFIG = `{
  "$schema": "./node_modules/oxlint/configuration_schema.json",
  "jsPlugins": ["pulsework/eslint"],
  "categories": { "correctness": "off" },
  "ignorePatterns": ["node_modules", "dist"],
  "rules": {
    "pulsework/no-nondeterministic-call": "error",
    "pulsework/no-service-call-outside-step": "error",
    "pulsework/no-mutation-in-step": "error",
    "pulsework/no-floating-operation": "error",
    "pulsework/no-flow-in-step": "error",
    "pulsework/no-swallowed-cancellation": "error",
    "pulsework/no-environment-read": "error",
    "pulsework/no-unused-outcome": "error"
  }
}
`;

export const DEFAULT_TEMPLATE: Template = {
  scripts: (manager) => ({
    dev: 'pulsework dev',
    build: 'tsc --noEmit false --outDir dist',
    start: 'pulsework run --config dist/pulsework.config.js',
    lint: 'oxlint',
    test: `oxlint && ${TEST_COMMAND}`,
    check: 'tsc',
    deploy: `${manager.test} && pulsework rehearse --strict && kubectl apply -f deploy/kubernetes.yaml`,
  }),
  dependencies: {
    '@opentelemetry/api': '1.10.0',
    '@opentelemetry/context-async-hooks': '3.2.0',
    '@opentelemetry/core': '3.2.0',
    '@opentelemetry/exporter-prometheus': '0.303.0',
    '@opentelemetry/exporter-trace-otlp-http': '0.303.0',
    '@opentelemetry/resources': '3.2.0',
    '@opentelemetry/sdk-metrics': '3.2.0',
    '@opentelemetry/sdk-trace': '3.2.0',
    inversify: '8.3.1',
    pg: '8.23.1',
    'reflect-metadata': '0.2.2',
    zod: '4.7.4',
  },
  devDependencies: {
    '@types/node': '26.6.13',
    '@types/pg': '8.23.1',
    oxlint: '1.101.0',
    tsx: '4.23.18',
    typescript: '7.1.2',
  },
  sourceFiles: SOURCE_TEXT_BY_PATH,
  settingsFiles: (manager) => ({
    '.gitignore': 'node_modules\ndist\n.env\n.pulsework\n',
    '.oxlintrc.json': OXLINT_CONFIG,
    'tsconfig.json': TSCONFIG,
    'AGENTS.md': agentInstructions(manager),
    ...deploymentFiles(manager),
  }),
};
