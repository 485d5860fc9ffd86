// Spans of calls to the broker: a publish, a batch run, an acknowledgement. They end with the call.
import { SpanStatusCode, context as contextApi, type Attributes, type Context, type Span } from '@opentelemetry/api';
import { errorMessage } from '../core/outcome/failure-report.js';
import type { Redact } from '../core/outcome/redaction.js';
import { toSpanException, redactAndTruncate, errorCodeOrName } from './error-attributes.js';
import type { OpenSpans, TrackedSpan } from './open-spans.js';
import * as names from './semconv.js';

export class CallSpan {
  readonly #span: Span;
  readonly #context: Context;
  readonly #trackedSpan: TrackedSpan;
  readonly #redact: Redact | undefined;

  /** @param context the context that contains the span. */
  constructor(span: Span, context: Context, openSpans: OpenSpans, redact: Redact | undefined) {
    this.#span = span;
    this.#context = context;
    this.#trackedSpan = openSpans.track(span);
    this.#redact = redact;
  }

  runInContext<T>(run: () => T): T {
    return contextApi.with(this.#context, run);
  }

  /** @param attributes called only if the span is recording. */
  end(attributes?: () => Attributes): void {
    if (attributes !== undefined && this.#trackedSpan.isOpen) this.#span.setAttributes(attributes());
    this.#trackedSpan.end();
  }

  endWithError(error: Error): void {
    if (!this.#trackedSpan.isOpen) return;
    this.#span.setAttribute(names.ERROR_TYPE, errorCodeOrName(error));
    const message = redactAndTruncate(errorMessage(error), this.#redact, error);
    this.#span.setStatus({ code: SpanStatusCode.ERROR, message });
    this.#span.recordException(toSpanException(error, this.#redact));
    this.end();
  }
}
