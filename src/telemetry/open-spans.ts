// Tracks recording spans, so that all of them end by the time the runtime closes.
import type { Span } from '@opentelemetry/api';
import { SPAN_UNFINISHED_AT_CLOSE } from './semconv.js';

export interface TrackedSpan {
  /** False if the span has ended or is not recording. */
  readonly isOpen: boolean;
  /** Idempotent. */
  end(): void;
}

const NON_RECORDING_SPAN: TrackedSpan = { isOpen: false, end: () => undefined };

export class OpenSpans {
  /** Unordered. An array is cheaper than a Set, and every message adds a span. */
  readonly #spans: OpenSpan[] = [];

  track(span: Span): TrackedSpan {
    return span.isRecording() ? new OpenSpan(span, this.#spans) : NON_RECORDING_SPAN;
  }

  /** Ends every span. @throws AggregateError afterwards if a span processor threw. */
  endAll(): void {
    const errors: unknown[] = [];
    for (const open of [...this.#spans]) {
      try {
        open.end(SPAN_UNFINISHED_AT_CLOSE);
      } catch (error) {
        errors.push(error);
      }
    }
    if (errors.length > 0) throw new AggregateError(errors, `${errors.length} spans could not be ended`);
  }
}

class OpenSpan implements TrackedSpan {
  readonly #span: Span;
  readonly #allOpenSpans: OpenSpan[];
  /** The position in `#allOpenSpans`, or -1 once the span has ended. */
  #indexInOpenSpans: number;

  constructor(span: Span, allOpenSpans: OpenSpan[]) {
    this.#span = span;
    this.#allOpenSpans = allOpenSpans;
    this.#indexInOpenSpans = allOpenSpans.push(this) - 1;
  }

  get isOpen(): boolean {
    return this.#indexInOpenSpans >= 0;
  }

  /** @param flag an attribute to set to true first */
  end(flag?: string): void {
    if (!this.isOpen) return;
    const last = this.#allOpenSpans.pop() ?? this;
    if (last !== this) {
      this.#allOpenSpans[this.#indexInOpenSpans] = last;
      last.#indexInOpenSpans = this.#indexInOpenSpans;
    }
    this.#indexInOpenSpans = -1;
    if (flag !== undefined) this.#span.setAttribute(flag, true);
    this.#span.end();
  }
}
