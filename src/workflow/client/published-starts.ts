// Remembers the starts that this process has published while the store was down. Before the process reads or changes
// such a workflow, it stores a copy of the start, so that the caller finds the workflow that it has started.
import { hours } from '../../core/base/options.js';
import type { MessageProperties } from '../../core/message/properties.js';
import { jsonBytesOf } from '../events/event-limits.js';
import type { EventMessage } from '../events/event-message.js';
import type { ClientHost } from './client-host.js';

/** Limits on memory. Beyond them, a later call can overtake a start that is still on the topic. */
const MAX_BYTES = 16 * 1024 * 1024;
const TTL_MS = hours(1);

export interface SentEvent {
  readonly event: EventMessage;
  readonly traceContext: MessageProperties | undefined;
}

interface Entry {
  readonly starts: SentEvent[];
  bytes: number;
  expiresAtMs: number;
}

/** Each `workflow` parameter is the result of `workflowKeyString`. */
export class PublishedStarts {
  readonly #host: Pick<ClientHost, 'clock' | 'retentionMs'>;
  readonly #entryByWorkflow: Map<string, Entry> = new Map();
  #bytes = 0;

  constructor(host: Pick<ClientHost, 'clock' | 'retentionMs'>) {
    this.#host = host;
  }

  has(workflow: string): boolean {
    return this.#entryByWorkflow.has(workflow);
  }

  /** @returns the oldest first */
  list(workflow: string): readonly SentEvent[] {
    const entry = this.#entryByWorkflow.get(workflow);
    return entry !== undefined && entry.expiresAtMs > this.#host.clock.now() ? entry.starts : [];
  }

  add(workflow: string, sent: SentEvent): void {
    const nowMs = this.#host.clock.now();
    const entry = this.#entryByWorkflow.getOrInsert(workflow, { starts: [], bytes: 0, expiresAtMs: 0 });
    const bytes = jsonBytesOf(sent.event);
    entry.starts.push({ ...sent, event: { ...sent.event, publishedMs: nowMs } });
    entry.bytes += bytes;
    // A purge forgets the event ids.
    entry.expiresAtMs = nowMs + Math.min(TTL_MS, this.#host.retentionMs);
    this.#bytes += bytes;
    for (const oldest of this.#entryByWorkflow.keys()) {
      if (this.#bytes <= MAX_BYTES) return;
      this.delete(oldest);
    }
  }

  delete(workflow: string): void {
    this.#bytes -= this.#entryByWorkflow.get(workflow)?.bytes ?? 0;
    this.#entryByWorkflow.delete(workflow);
  }
}
