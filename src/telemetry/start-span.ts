// Starts a span that may be the first of its trace.
import { ROOT_CONTEXT, trace, type Context, type Span, type SpanOptions, type Tracer } from '@opentelemetry/api';

/** An SDK deletes the parent of each root span, for which `ROOT_CONTEXT` would copy itself once per message. */
const EMPTY_CONTEXT: Context = {
  getValue: () => undefined,
  setValue: (key, value) => ROOT_CONTEXT.setValue(key, value),
  deleteValue: () => ROOT_CONTEXT,
};

/** Sets `options.root`. Without it, Sentry puts all spans that have no parent into one trace. */
export function startSpan(tracer: Tracer, name: string, options: SpanOptions, parent: Context): Span {
  options.root = trace.getSpan(parent) === undefined;
  return tracer.startSpan(name, options, parent === ROOT_CONTEXT ? EMPTY_CONTEXT : parent);
}
