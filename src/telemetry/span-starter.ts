// Sentry puts all spans without a parent into one trace, unless they have the `root` option. Other tracers do not get
// that option, because it would remove a parent that a user's wrapper supplies.
import {
  ROOT_CONTEXT,
  propagation,
  trace,
  type Context,
  type Span,
  type SpanOptions,
  type TextMapPropagator,
} from '@opentelemetry/api';
import { SENTRY_TRACE } from './trace-context-carrier.js';

export interface SpanStarter {
  startSpan(name: string, options: SpanOptions, parent: Context): Span;
}

/** An SDK deletes the parent of a root span. `ROOT_CONTEXT` would return a copy, which Sentry 10 does not recognise. */
const EMPTY_CONTEXT: Context = {
  getValue: () => undefined,
  setValue: (key, value) => ROOT_CONTEXT.setValue(key, value),
  deleteValue: () => ROOT_CONTEXT,
};

/** @param tracer the global tracer, which counts as Sentry's if Sentry's propagator is in use */
export function globalSpanStarter(tracer: SpanStarter, propagator: TextMapPropagator): SpanStarter {
  if (![propagator, propagation].some((each) => each.fields().includes(SENTRY_TRACE))) return tracer;
  return {
    startSpan: (name, options, parent) =>
      trace.getSpan(parent) === undefined
        ? tracer.startSpan(name, { root: true, ...options }, parent === ROOT_CONTEXT ? EMPTY_CONTEXT : parent)
        : tracer.startSpan(name, options, parent),
  };
}
