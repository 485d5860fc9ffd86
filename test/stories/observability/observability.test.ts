// The recipes of docs/guides/production/observability.md and tracing.md on three workers.
import { trace } from '@opentelemetry/api';
import { hours, minutes, retryAfter, success } from 'pulsework';
import { openTelemetry } from 'pulsework/otel';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { OtelSdk } from '../../support/fixtures/otel-sdk.js';
import { HANDLER_EVENTS } from '../support/events.js';
import { ORDERS, billing, placeOrders, receipts } from '../support/shop.js';
import { running, startFleet } from '../support/story.js';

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

it('every worker reports the whole backlog, with partitions and waiting retries, as the fleet scales', async () => {
  const sdkByWorker = new Map<string, OtelSdk>();
  const fleet = await startFleet(({ name }) => {
    const sdk = new OtelSdk();
    sdkByWorker.set(name, sdk);
    return {
      ...billing(({ attempt }) => (attempt === 1 ? retryAfter(hours(1)) : success()), { retryTopic: true }),
      partitions: { orders: 4 },
      telemetry: openTelemetry({ meterProvider: sdk.meterProvider }),
    };
  });
  async function scrape() {
    const sdks = fleet.workers.map(({ name }) => sdkByWorker.get(name)!);
    for (const sdk of sdks) await fleet.run(sdk.points());
    await fleet.advanceBy(minutes(1));
    const scrapes = await fleet.run(Promise.all(sdks.map((sdk) => sdk.points())));
    return scrapes.map((points) => points.get('pulsework.subscription.backlog')?.[0]?.value);
  }
  await placeOrders(fleet);
  await fleet.scale(4);
  expect(await scrape()).toEqual([1, 2, 3, 4].map(() => ORDERS.length));
  await fleet.scale(1);
  await fleet.advanceBy(hours(1));
  expect(await scrape()).toEqual([0]);
});
