// Traces stay whole with an SDK that has the habits of Sentry's. The `tracing-stacks` campaign runs the real one.
import {
  ROOT_CONTEXT,
  context,
  createContextKey,
  propagation,
  trace,
  type Context,
  type Span,
  type TextMapPropagator,
  type Tracer,
} from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { NoopSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace';
import { defineHandler, seconds, success, topic } from 'pulsework';
import { openTelemetry, type OpenTelemetryOptions } from 'pulsework/otel';
import { afterEach, expect, it, onTestFinished } from 'vitest';
import { OtelSdk } from '../support/fixtures/otel-sdk.js';
import { World } from '../support/fixtures/runtime-world.js';

afterEach(() => OtelSdk.unregister());

const SHARED_PARENT = { traceId: 'c'.repeat(32), spanId: 'c'.repeat(16), traceFlags: 1 };
const orders = topic<number>('orders');

/** Activates a copy of the given context. */
class CopyingContextManager extends AsyncLocalStorageContextManager {
  override with<A extends unknown[], F extends (...args: A) => ReturnType<F>>(
    given: Context,
    run: F,
    self?: ThisParameterType<F>,
    ...args: A
  ): ReturnType<F> {
    return super.with(given.setValue(createContextKey('scopes'), {}), run, self, ...args);
  }
}

/** Writes into the attributes, and puts spans without a parent into one trace unless they ask for a new one. */
function strictTracer({ tracerProvider }: OtelSdk, version = '11.0.0'): Tracer {
  const inner = tracerProvider.getTracer('strict');
  return {
    startActiveSpan: inner.startActiveSpan.bind(inner),
    startSpan(name, options = {}, parent = context.active()) {
      if (options.attributes !== undefined) {
        options.attributes['writes'] = Number(options.attributes['writes'] ?? 0) + 1;
      }
      const isOrphan = trace.getSpan(parent) === undefined && options.root !== true;
      const span = inner.startSpan(name, options, isOrphan ? trace.setSpanContext(parent, SHARED_PARENT) : parent);
      Reflect.set(span, '_sentryScope', { getClient: () => ({ getSdkMetadata: () => ({ sdk: { version } }) }) });
      // Its spans have none of the fields of OpenTelemetry's.
      return new Proxy(span, { has: () => false });
    },
  };
}

function sentryPropagator({ propagator }: OtelSdk, accepts: (given: Context) => boolean): TextMapPropagator {
  return {
    fields: () => ['sentry-trace', ...propagator.fields()],
    extract: (...args) => propagator.extract(...args),
    inject(given, ...rest) {
      if (accepts(given)) propagator.inject(given, ...rest);
    },
  };
}

async function startBilling(sdk: OtelSdk, options: OpenTelemetryOptions = {}) {
  const world = new World();
  const handlers = [defineHandler({ name: 'bill', source: orders, subscription: 'billing', handle: () => success() })];
  const telemetry = openTelemetry({ tracerProvider: { getTracer: () => strictTracer(sdk) }, ...options });
  const runtime = await world.start({ handlers, telemetry });
  onTestFinished(() => world.end());
  const traceIdsOf = (operation: string): string[] =>
    sdk.spans.filter(({ name }) => name.startsWith(operation)).map((span) => span.spanContext().traceId);
  return { world, publisher: runtime.publisher(orders), traceIdsOf };
}

it('a strict SDK gets one whole trace for each message, and causes no warning', async () => {
  const sdk = new OtelSdk();
  context.setGlobalContextManager(new CopyingContextManager());
  propagation.setGlobalPropagator(sentryPropagator(sdk, (given) => given === context.active()));
  const { world, publisher, traceIdsOf } = await startBilling(sdk);

  await Promise.all([publisher.publish(1), publisher.publish(2), world.clock.advanceBy(seconds(1))]);
  await world.publish('orders', 3);
  await world.publish('orders', 4);
  await world.clock.advanceBy(seconds(1));

  expect(traceIdsOf('process').slice(0, 2)).toEqual(traceIdsOf('send'));
  expect(new Set(traceIdsOf('process')).size).toBe(4);
  expect(sdk.spans.map(({ attributes }) => attributes['writes'])).toEqual([1, 1, 1, 1, 1, 1]);
  expect(world.log.filter(({ level }) => level === 'warn' || level === 'error')).toEqual([]);
});

it("Sentry's trace field is still sent without a context manager", async () => {
  const sdk = new OtelSdk();
  propagation.setGlobalPropagator(sentryPropagator(sdk, () => true));
  const { world, publisher, traceIdsOf } = await startBilling(sdk);

  await Promise.all([publisher.publish(1), world.clock.advanceBy(seconds(1))]);

  expect(traceIdsOf('process')).toEqual([traceIdsOf('send')[0]]);
  expect(world.log.filter(({ message }) => message.startsWith('no OpenTelemetry context manager'))).toHaveLength(1);
});

it('a span processor gets the root context for a message without a trace, as Sentry 10 expects', async () => {
  const parentByName = new Map<string, Context>();
  const processor = new NoopSpanProcessor();
  processor.onStart = ({ name }, parent) => void parentByName.set(name, parent);
  const sdk = new OtelSdk();
  const tracerProvider = new TracerProvider({ spanProcessors: [processor] });
  const { world } = await startBilling(sdk, { tracerProvider, propagator: sentryPropagator(sdk, () => true) });

  await world.publish('orders', 1);
  await world.clock.advanceBy(seconds(1));

  expect(parentByName.get('process persistent://public/default/orders')).toBe(ROOT_CONTEXT);
});

/** Exposes only a span's methods, and throws for any other member. */
function methodsOf(span: Span): Span {
  return new Proxy({} as Span, { get: (_, name: keyof Span) => span[name].bind(span) });
}

it.each([
  { spans: 'OpenTelemetry', sentry: undefined },
  { spans: 'OpenTelemetry', sentry: '11.0.0' },
  { spans: 'a vendor', sentry: undefined },
  { spans: 'a vendor', sentry: '11.0.0' },
  { spans: 'a wrapper', sentry: undefined },
  { spans: 'Sentry', sentry: '10.78.1' },
])('a custom tracer can give a parent to the root spans of $spans (Sentry: $sentry)', async ({ spans, sentry }) => {
  const sdk = new OtelSdk();
  if (sentry !== undefined) propagation.setGlobalPropagator(sentryPropagator(sdk, () => true));
  const tracer = spans === 'Sentry' ? strictTracer(sdk, sentry) : sdk.tracerProvider.getTracer('job');
  const startSpan = tracer.startSpan.bind(tracer);
  tracer.startSpan = (name, options, parent) => {
    const span = startSpan(
      name,
      options,
      parent === ROOT_CONTEXT ? trace.setSpanContext(parent, SHARED_PARENT) : parent,
    );
    if (spans === 'a vendor') return new Proxy(span, { has: () => false });
    return spans === 'a wrapper' ? methodsOf(span) : span;
  };
  trace.setGlobalTracerProvider({ getTracer: () => tracer });
  const { world, traceIdsOf } = await startBilling(sdk, { tracerProvider: undefined });

  await world.publish('orders', 1);
  await world.clock.advanceBy(seconds(1));

  expect(traceIdsOf('process')).toEqual([SHARED_PARENT.traceId]);
});

it('a strict SDK gets one trace for each message with another propagator too', async () => {
  const sdk = new OtelSdk();
  propagation.setGlobalPropagator(sentryPropagator(sdk, () => true));
  const { world, traceIdsOf } = await startBilling(sdk, { propagator: sdk.propagator });

  await world.publish('orders', 1);
  await world.publish('orders', 2);
  await world.clock.advanceBy(seconds(1));

  expect(new Set(traceIdsOf('process')).size).toBe(2);
});
