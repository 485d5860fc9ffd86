// Schedules, triggers, limits and heartbeats in traces.
import { minutes, seconds } from 'pulsework';
import { openTelemetry } from 'pulsework/otel';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { OtelSdk } from '../support/fixtures/otel-sdk.js';

it.each([
  ['schedule', /^start job/],
  ['topic', /^process .*jobs/],
])(
  "a %s that starts a concurrency-limited workflow shares a trace with the workflow's step span, which records the heartbeat",
  async (origin, first) => {
    const sdk = new OtelSdk();
    sdk.register();
    onTestFinished(() => OtelSdk.unregister());
    const job = defineWorkflow({
      name: 'job',
      version: 1,
      input: z.number(),
      triggers: [startOn('jobs', { id: () => '1' })],
      limits: { concurrency: 1 },
      async run(flow): Promise<void> {
        await flow.step('work', ({ heartbeat }) => {
          heartbeat();
          return new Promise<void>((resolve) => test.clock.setTimer(seconds(1), resolve));
        });
      },
    });
    await using test = await testWorkflow(job, { telemetry: openTelemetry() });
    if (origin === 'schedule') await test.workflows.schedules.set(job, 's', { everyMs: minutes(1), input: 1 });
    else await test.broker.publish('jobs', { payload: Buffer.from('1'), properties: {} });
    await test.advanceBy(seconds(90));
    const step = sdk.spans.find(({ name }) => name === 'step work');
    const trace = sdk.spans.filter((span) => span.spanContext().traceId === step?.spanContext().traceId);
    expect(step?.events.map(({ name }) => name)).toEqual(['heartbeat']);
    expect(trace.map(({ name }) => name)).toContainEqual(expect.stringMatching(first));
  },
);
