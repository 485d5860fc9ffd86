// Scopes, signal handlers, detached children, timeouts and id reuse in the test kit and in traces.
import { days, hours } from 'pulsework';
import { openTelemetry } from 'pulsework/otel';
import { replayHistory, testWorkflow } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { OtelSdk } from '../support/fixtures/otel-sdk.js';
import { define } from '../support/workflow/fleet-tools.js';

const audit = define('audit', (flow) => flow.signal('close'));
const review = defineWorkflow({
  name: 'review',
  version: 1,
  input: z.null(),
  timeoutMs: days(1),
  idReuse: 'after-failure',
  async run(flow) {
    const child = await flow.startChild(audit, null);
    const reminder = flow.scope('reminder', () => flow.sleep('remind', days(2)));
    flow.onSignal('seen', () => reminder.cancel());
    await flow.scope('audit', () => child.result(), { timeoutMs: hours(1) }).catch(() => child.signal('close'));
    await flow.signal('approved');
  },
});

it('detached children, signal handlers, scopes and timeouts appear as span events across a workflow restart', async () => {
  const sdk = new OtelSdk();
  sdk.register();
  onTestFinished(() => OtelSdk.unregister());
  await using test = await testWorkflow([review, audit], { telemetry: openTelemetry() });
  await test.start(review, { id: '1', input: null });
  await test.signal(review, '1', 'seen');
  await test.restart();

  await expect(test.result(review, '1')).rejects.toThrow('the workflow timed out after');
  const events = sdk.spans.flatMap((span) => (span.name === 'activate review' ? span.events : []));
  const expected = ['child detached', 'signal handled', 'scope cancelled', 'scope timed out', 'timed out'];
  expect(events.map(({ name }) => name)).toEqual(expected);
  await replayHistory(review, await test.history(review, '1'));

  await test.signalWithStart(review, { id: '1', input: null, signal: 'approved' });
  await expect(test.result(review, '1')).resolves.toBeUndefined();
});

it('the end of a grace period appears as a span event', async () => {
  const sdk = new OtelSdk();
  sdk.register();
  onTestFinished(() => OtelSdk.unregister());
  const stubborn = defineWorkflow({
    name: 'stubborn',
    version: 1,
    input: z.null(),
    timeoutMs: hours(1),
    graceMs: hours(1),
    run: (flow) => flow.signal('approved').catch(() => flow.signal('approved')),
  });
  await using test = await testWorkflow(stubborn, { telemetry: openTelemetry() });
  await test.start(stubborn, { id: '1', input: null });
  await test.advanceBy(hours(3));

  const events = sdk.spans.flatMap((span) => (span.name === 'activate stubborn' ? span.events : []));
  expect(events.map(({ name }) => name)).toEqual(['timed out', 'grace period over']);
});
