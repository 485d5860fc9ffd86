// The recipes of docs/guides/observability.md on three workers.
import { trace } from '@opentelemetry/api';
import { minutes, retryAfter, success } from 'pulsework';
import { openTelemetry } from 'pulsework/otel';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { OtelSdk } from '../support/fixtures/otel-sdk.js';
import { HANDLER_EVENTS } from './events.js';
import { billing, placeOrders, receipts } from './shop.js';
import { running, startFleet } from './story.js';

it.each(HANDLER_EVENTS)(
  'a message keeps one trace across a retry topic and a workflow through %s',
  async (_, event) => {
    const sdk = new OtelSdk();
    sdk.register();
    onTestFinished(() => OtelSdk.unregister());
    const traces: (string | undefined)[] = [];
    const noteTrace = () => traces.push(trace.getActiveSpan()?.spanContext().traceId);
    const ship = defineWorkflow({
      name: 'ship',
      version: 1,
      input: z.string(),
      triggers: [startOn(receipts, { id: ({ payload }) => payload })],
      run: (flow) => flow.sleep('wait', minutes(10)).then(() => flow.step('ship', noteTrace)),
    });
    const charge = billing(
      ({ payload, attempt }) => {
        noteTrace();
        return attempt === 1 ? retryAfter(minutes(1)) : success(receipts.message(payload));
      },
      { retryTopic: true },
    );
    const fleet = await startFleet(() => ({ ...charge, ...running(ship), telemetry: openTelemetry() }));
    await placeOrders(fleet, ['a']);
    await event(fleet);
    await fleet.advanceBy(minutes(2));
    await fleet.restart();
    await fleet.advanceBy(minutes(10));
    expect(traces).toEqual([expect.any(String), traces[0], traces[0]]);
  },
);
