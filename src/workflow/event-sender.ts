// Sends a caller's events. They go to the store, so that callers read their own writes. The event topic takes over
// while the store is down. Events for one workflow keep their call order across both routes.
import { hours } from '../core/base/options.js';
import type { MessageProperties } from '../core/message/properties.js';
import type { WorkflowKey } from '../ports/workflow-store.js';
import type { Runtime } from '../runtime/runtime.js';
import { WorkflowError, describeKey } from './define/workflow-errors.js';
import { eventBytes, describeLimitViolation } from './events/event-limits.js';
import { eventTopic, type EventMessage } from './events/event-message.js';
import { workflowKeyString } from './events/workflow-ids.js';
import { storeEvent, type IntakeResult } from './worker/event-intake.js';
import { traceOperationNameOf } from './events/update-events.js';
import type { ClientHost } from './client-host.js';

/** Limits on the memory of published events. Beyond them, a later event can overtake one that is still on the topic. */
const MAX_OUTAGE_EVENT_CACHE_BYTES = 16 * 1024 * 1024;
const OUTAGE_EVENT_CACHE_TTL_MS = hours(1);

interface SentEvent {
  readonly event: EventMessage;
  readonly traceContext: MessageProperties | undefined;
}

/** Why the store ignored an event, if it did. */
type IgnoreReason = 'exists' | 'ended' | undefined;

interface OutageEventCacheEntry {
  readonly events: SentEvent[];
  bytes: number;
  expiresAtMs: number;
}

export class EventSender {
  readonly #runtime: Runtime;
  readonly #host: ClientHost;
  /** The latest unfinished call for each workflow. */
  readonly #lastSendByWorkflow: Map<string, Promise<unknown>> = new Map();
  /** Events that were published during a store outage, by workflow. */
  readonly #outageEventsByWorkflow: Map<string, OutageEventCacheEntry> = new Map();
  #outageEventCacheBytes = 0;

  constructor(runtime: Runtime, host: ClientHost) {
    this.#runtime = runtime;
    this.#host = host;
  }

  /** @throws WorkflowError WORKFLOW_VALUE_INVALID, or the errors of `publish` */
  async send(key: WorkflowKey, event: EventMessage): Promise<IgnoreReason> {
    const problem = describeLimitViolation(event);
    if (problem !== undefined)
      throw new WorkflowError('WORKFLOW_VALUE_INVALID', `workflow ${describeKey(key)}: ${problem}`, { workflow: key });
    const text = workflowKeyString(key);
    const deliver = (): Promise<IgnoreReason> => this.#deliver(key, text, event);
    const sending = this.#lastSendByWorkflow.get(text)?.then(deliver, deliver) ?? deliver();
    this.#lastSendByWorkflow.set(text, sending);
    try {
      return await sending;
    } finally {
      if (this.#lastSendByWorkflow.get(text) === sending) this.#lastSendByWorkflow.delete(text);
    }
  }

  async #deliver({ name, id }: WorkflowKey, text: string, event: EventMessage): Promise<IgnoreReason> {
    const { directEventWriter, endNotifier, telemetry } = this.#host;
    if (directEventWriter.hasPlugins && !endNotifier.isClosed) return this.#deliverWithPlugins(name, text, event);
    const sent: SentEvent = {
      event,
      traceContext: telemetry.contextOf({}, { workflow: name, id, kind: traceOperationNameOf(event) }),
    };
    const result = await this.#storeAfterOutageEvents(name, text, sent);
    if (result?.kind === 'stored') return result.ignoreReason;
    await this.#runtime.publisher(eventTopic(name)).publish(sent.event, { key: id });
    if (result === undefined) this.#cacheOutageEvent(text, sent);
    return undefined;
  }

  async #deliverWithPlugins(name: string, text: string, original: EventMessage): Promise<IgnoreReason> {
    let ignored: IgnoreReason;
    let unstored: SentEvent | undefined;
    await this.#host.directEventWriter.sendWithPlugins(name, original, async (event, context) => {
      const result = await this.#storeAfterOutageEvents(name, text, { event, traceContext: context });
      if (result === undefined) unstored = { event, traceContext: context };
      if (result?.kind === 'stored') ignored = result.ignoreReason;
      return result?.kind === 'stored';
    });
    if (unstored !== undefined) this.#cacheOutageEvent(text, unstored);
    return ignored;
  }

  /** Stores the workflow's published events first. The store drops whichever copy arrives second. */
  async #storeAfterOutageEvents(name: string, text: string, sent: SentEvent): Promise<IntakeResult | undefined> {
    const { clock } = this.#host;
    const published = this.#outageEventsByWorkflow.get(text);
    const earlier = published !== undefined && published.expiresAtMs > clock.now() ? published.events : [];
    try {
      for (const each of earlier) await this.#storeAndDispatch(name, each);
      this.#evictOutageEvents(text);
      return await this.#storeAndDispatch(name, sent);
    } catch {
      // The event handler meets the same error and reports it.
      return undefined;
    }
  }

  async #storeAndDispatch(name: string, { event, traceContext }: SentEvent): Promise<IntakeResult> {
    const result = await storeEvent(name, event, traceContext, this.#host);
    if (result.kind === 'stored') this.#host.dispatch({ name, id: event.id }, event.kind === 'terminate');
    return result;
  }

  #cacheOutageEvent(text: string, sent: SentEvent): void {
    const published: OutageEventCacheEntry = this.#outageEventsByWorkflow.get(text) ?? {
      events: [],
      bytes: 0,
      expiresAtMs: 0,
    };
    const bytes = eventBytes(sent.event);
    published.events.push(sent);
    published.bytes += bytes;
    // The store no longer recognizes the events of a purged workflow as duplicates.
    published.expiresAtMs = this.#host.clock.now() + Math.min(OUTAGE_EVENT_CACHE_TTL_MS, this.#host.retentionMs);
    this.#outageEventsByWorkflow.set(text, published);
    this.#outageEventCacheBytes += bytes;
    for (const oldest of this.#outageEventsByWorkflow.keys()) {
      if (this.#outageEventCacheBytes <= MAX_OUTAGE_EVENT_CACHE_BYTES) return;
      this.#evictOutageEvents(oldest);
    }
  }

  #evictOutageEvents(text: string): void {
    this.#outageEventCacheBytes -= this.#outageEventsByWorkflow.get(text)?.bytes ?? 0;
    this.#outageEventsByWorkflow.delete(text);
  }
}
