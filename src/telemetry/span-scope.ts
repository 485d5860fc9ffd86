// The trace scope of a context, and the standard fields that connect a log line to a span.
import { context as contextApi, trace, type Context, type Span } from '@opentelemetry/api';
import type { LogFields } from '../ports/logger.js';
import type { TraceScope } from '../ports/trace-scope.js';
import { validSpanContextOf } from './trace-context-carrier.js';

/** Unsampled spans have these fields too, because the parent may be sampled. */
export function logFieldsOf(context: Context): LogFields | undefined {
  const span = validSpanContextOf(context);
  return span && { trace_id: span.traceId, span_id: span.spanId };
}

/** Undefined if the context has no span. */
export function scopeOfContext(context: Context): TraceScope | undefined {
  const logFields = logFieldsOf(context);
  const span = trace.getSpan(context);
  return span && logFields && { kind: 'trace-scope', logFields, runInSpan: (run) => withActiveSpan(span, run) };
}

/** Replaces only the span of the active context. */
export function withActiveSpan<T>(span: Span, run: () => T): T {
  return contextApi.with(trace.setSpan(contextApi.active(), span), run);
}
