// Sends local workflow progress to telemetry and listeners. Each listener has a bounded queue. A slow listener loses
// its oldest events and is told how many; it never delays workflows or other listeners.
import { assertValidOptions, option, type OptionTable } from '../../core/base/option-table.js';
import type { WorkflowProgress } from '../../ports/workflow/workflow-progress.js';
import type { WorkflowTelemetry } from './workflow-telemetry.js';

export interface ProgressOptions {
  /** Filters by workflow name. @default all */
  readonly name?: string | undefined;
  /** Filters by workflow id. @default all */
  readonly id?: string | undefined;
  /** Stops the iteration. @default it stops on `break` or when the runtime closes */
  readonly signal?: AbortSignal | undefined;
  /** Maximum buffered events. On overflow the oldest are dropped and counted in a `missed` event. @default 1,000 */
  readonly buffer?: number | undefined;
}

export const DEFAULT_PROGRESS_BUFFER_SIZE = 1_000;

/** Workflow progress, or a `missed` event that counts events dropped because the listener was too slow. */
export type ProgressEvent = WorkflowProgress | { readonly kind: 'missed'; readonly count: number };

const PROGRESS_OPTIONS = {
  name: option.nonEmptyString(),
  id: option.nonEmptyString(),
  buffer: option.positiveInteger(),
  signal: option.methods(['addEventListener'], 'an AbortSignal'),
} satisfies OptionTable<ProgressOptions>;

export class ProgressFeed {
  readonly #observer: Pick<WorkflowTelemetry, 'hasListeners' | 'emit'>;
  readonly #listeners = new Set<Listener>();
  #isOpen = true;

  /** @param observer notified before the listeners */
  constructor(observer: Pick<WorkflowTelemetry, 'hasListeners' | 'emit'>) {
    this.#observer = observer;
  }

  /** False once the runtime has closed. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Whether any listener or telemetry hook wants progress events. */
  get hasListeners(): boolean {
    return this.#listeners.size > 0 || this.#observer.hasListeners;
  }

  emit(progress: WorkflowProgress): void {
    this.#observer.emit(progress);
    for (const listener of this.#listeners) listener.push(progress);
  }

  /** Subscribes to future events. @throws ConfigurationError */
  listen(options: ProgressOptions = {}): AsyncIterableIterator<ProgressEvent> {
    assertValidOptions('events', PROGRESS_OPTIONS, options);
    const listener = new Listener(options, () => void this.#listeners.delete(listener));
    if (this.#isOpen && options.signal?.aborted !== true) this.#listeners.add(listener);
    else listener.end();
    return listener;
  }

  /** Ends each listener after it has consumed its buffered events. */
  close(): void {
    this.#isOpen = false;
    for (const listener of this.#listeners) listener.end();
  }
}

class Listener implements AsyncIterableIterator<ProgressEvent> {
  readonly #options: ProgressOptions;
  readonly #onEnd: () => void;
  readonly #onAbort = (): void => void this.return();
  #queue: WorkflowProgress[] = [];
  #droppedCount = 0;
  #isClosed = false;
  readonly #pendingReads: ((result: IteratorResult<ProgressEvent, undefined>) => void)[] = [];

  constructor(options: ProgressOptions, onEnd: () => void) {
    this.#options = options;
    this.#onEnd = onEnd;
    options.signal?.addEventListener('abort', this.#onAbort, { once: true });
  }

  push(progress: WorkflowProgress): void {
    const { name, id, buffer = DEFAULT_PROGRESS_BUFFER_SIZE } = this.#options;
    if ((name !== undefined && progress.workflow !== name) || (id !== undefined && progress.id !== id)) return;
    const reader = this.#pendingReads.shift();
    if (reader !== undefined) {
      reader({ done: false, value: progress });
      return;
    }
    this.#queue.push(progress);
    if (this.#queue.length <= buffer) return;
    this.#queue.shift();
    this.#droppedCount += 1;
  }

  next(): Promise<IteratorResult<ProgressEvent, undefined>> {
    const value = this.#dequeue();
    if (value !== undefined) return Promise.resolve({ done: false, value });
    if (this.#isClosed) return Promise.resolve({ done: true, value: undefined });
    return new Promise((resolve) => this.#pendingReads.push(resolve));
  }

  /** Stops listening and discards buffered events. */
  return(): Promise<IteratorResult<ProgressEvent, undefined>> {
    this.#queue = [];
    this.#droppedCount = 0;
    this.end();
    return Promise.resolve({ done: true, value: undefined });
  }

  /** Stops receiving new events. */
  end(): void {
    this.#isClosed = true;
    this.#options.signal?.removeEventListener('abort', this.#onAbort);
    for (const reader of this.#pendingReads.splice(0)) reader({ done: true, value: undefined });
    this.#onEnd();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  #dequeue(): ProgressEvent | undefined {
    if (this.#droppedCount === 0) return this.#queue.shift();
    const count = this.#droppedCount;
    this.#droppedCount = 0;
    return { kind: 'missed', count };
  }
}
