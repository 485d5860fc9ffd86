// Tracks recording spans, so that all of them end by the time the runtime closes.
import type { Span } from '@opentelemetry/api';
import { UNFINISHED } from './semconv.js';

export class OpenSpans {
  readonly #spans = new Set<Span>();

  add(span: Span): void {
    if (span.isRecording()) this.#spans.add(span);
  }

  /** False if the span has ended or is not recording. */
  has(span: Span): boolean {
    return this.#spans.has(span);
  }

  /** Idempotent. */
  end(span: Span): void {
    if (this.#spans.delete(span)) span.end();
  }

  /** Ends every span. @throws AggregateError afterwards if a span processor threw. */
  endAll(): void {
    const errors: unknown[] = [];
    for (const span of this.#spans) {
      try {
        span.setAttribute(UNFINISHED, true);
        span.end();
      } catch (error) {
        errors.push(error);
      }
    }
    this.#spans.clear();
    if (errors.length > 0) throw new AggregateError(errors, `${errors.length} spans could not be ended`);
  }
}
