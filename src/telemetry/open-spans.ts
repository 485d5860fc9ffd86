// Tracks recording spans, so that all of them end by the time the runtime closes.
import type { Span } from '@opentelemetry/api';
import { UNFINISHED } from './semconv.js';

export interface TrackedSpan {
  /** False if the span has ended or is not recording. */
  readonly isOpen: boolean;
  /** Idempotent. */
  end(): void;
}

const NOT_RECORDING: TrackedSpan = { isOpen: false, end: () => undefined };

export class OpenSpans {
  /** Unordered. An array is cheaper than a Set, and every message adds a span. */
  readonly #open: OpenSpan[] = [];

  track(span: Span): TrackedSpan {
    return span.isRecording() ? new OpenSpan(span, this.#open) : NOT_RECORDING;
  }

  /** Ends every span. @throws AggregateError afterwards if a span processor threw. */
  endAll(): void {
    const errors: unknown[] = [];
    for (const open of [...this.#open]) {
      try {
        open.end(UNFINISHED);
      } catch (error) {
        errors.push(error);
      }
    }
    if (errors.length > 0) throw new AggregateError(errors, `${errors.length} spans could not be ended`);
  }
}

class OpenSpan implements TrackedSpan {
  readonly #span: Span;
  readonly #all: OpenSpan[];
  /** The position in `#all`, or -1 once the span has ended. */
  #index: number;

  constructor(span: Span, all: OpenSpan[]) {
    this.#span = span;
    this.#all = all;
    this.#index = all.push(this) - 1;
  }

  get isOpen(): boolean {
    return this.#index >= 0;
  }

  /** @param flag an attribute to set to true first */
  end(flag?: string): void {
    if (!this.isOpen) return;
    const last = this.#all.pop() ?? this;
    if (last !== this) {
      this.#all[this.#index] = last;
      last.#index = this.#index;
    }
    this.#index = -1;
    if (flag !== undefined) this.#span.setAttribute(flag, true);
    this.#span.end();
  }
}
