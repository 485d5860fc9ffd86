// The tracer of Sentry 11 puts all spans without a parent into one trace, unless they have the `root` option.
// Other tracers do not get that option, because it would remove a parent that a user's wrapper supplies.
import {
  propagation,
  trace,
  type Context,
  type Span,
  type SpanOptions,
  type TextMapPropagator,
} from '@opentelemetry/api';
import type { TracingSdk } from './sdk-detection.js';
import { SENTRY_TRACE } from './trace-context-carrier.js';

export interface SpanStarter {
  startSpan(name: string, options: SpanOptions, parent: Context): Span;
}

export function spanStarterOf(tracer: SpanStarter, sdk: TracingSdk, propagator: TextMapPropagator): SpanStarter {
  const isSentry = sdk === 'vendor' && [propagator, propagation].some((each) => each.fields().includes(SENTRY_TRACE));
  if (!isSentry || isSentryBefore11()) return tracer;
  return {
    startSpan: (name, options, parent) =>
      tracer.startSpan(name, trace.getSpan(parent) === undefined ? { root: true, ...options } : options, parent),
  };
}

function isSentryBefore11(): boolean {
  const sentry = Reflect.get(globalThis, '__SENTRY__') as { readonly version?: string } | undefined;
  return Number.parseInt(sentry?.version ?? '', 10) < 11;
}
