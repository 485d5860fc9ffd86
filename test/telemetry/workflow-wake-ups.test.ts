// The message that wakes a worker belongs to the trace of the client's call.
import { trace } from '@opentelemetry/api';
import { openTelemetry } from 'pulsework/otel';
import { testRuntime } from 'pulsework/testing';
import { WorkflowClient, Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { OtelSdk } from '../support/fixtures/otel-sdk.js';

const order = defineWorkflow({ name: 'order', version: 1, input: z.null(), run: (flow) => flow.signal('paid') });

it('a call of a client gives one trace, with or without a span of the caller', async () => {
  const sdk = new OtelSdk();
  sdk.register();
  onTestFinished(() => OtelSdk.unregister());
  const store = memoryWorkflowStore();
  await using kit = await testRuntime({ handlers: [], telemetry: openTelemetry() });
  await Workflows.start({ runtime: kit.runtime, store, definitions: [order] });
  const client = await WorkflowClient.connect({ runtime: kit.runtime, store, contracts: [order] });
  const requests = {
    'POST /pause': () => client.pause(order, 'a'),
    'POST /resume': () => client.unpause(order, 'a'),
    'POST /pay': () => client.signal(order, 'a', 'paid'),
  };

  await client.start(order, { id: 'a', input: null });
  for (const [name, call] of Object.entries(requests)) {
    await trace.getTracer('api').startActiveSpan(name, (span) => call().finally(() => span.end()));
  }
  await kit.advanceBy(1_000);

  const roots = sdk.spans.filter((span) => span.parentSpanContext === undefined).map(({ name }) => name);
  expect(roots).toEqual(['start order', ...Object.keys(requests)]);
  expect((await client.describe(order, 'a'))?.status).toBe('completed');
});
