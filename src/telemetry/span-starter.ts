// The tracer of Sentry 11 puts all spans without a parent into one trace, unless they have the `root` option.
// Other tracers do not get that option, because it would remove a parent that a user's wrapper supplies.
import { trace, type Context, type Span, type SpanOptions } from '@opentelemetry/api';
import type { TracingSdk } from './sdk-detection.js';

export interface SpanStarter {
  startSpan(name: string, options: SpanOptions, parent: Context): Span;
}

export function spanStarterOf(tracer: SpanStarter, sdk: TracingSdk): SpanStarter {
  if (sdk !== 'sentry-11-or-newer') return tracer;
  return {
    startSpan: (name, options, parent) =>
      tracer.startSpan(name, trace.getSpan(parent) === undefined ? { root: true, ...options } : options, parent),
  };
}
