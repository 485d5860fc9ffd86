// Sends a caller's events. They go to the store, so that callers read their own writes. The event topic takes over
// while the store is down. Events for one workflow keep their call order across both routes.
import { hours } from '../core/base/options.js';
import type { MessageProperties } from '../core/message/properties.js';
import type { WorkflowKey } from '../ports/workflow-store.js';
import type { Runtime } from '../runtime/runtime.js';
import { WorkflowError, keyOf } from './define/workflow-errors.js';
import { eventBytes, exceededLimit } from './events/event-limits.js';
import type { EventMessage } from './events/event-message.js';
import { eventTopic } from './events/event-message.js';
import { keyText } from './events/workflow-ids.js';
import type { WorkflowMachine } from './workflow-machine.js';

/** Limits on the memory of published events. Beyond them, a later event can overtake one that is still on the topic. */
const MAX_REMEMBERED_BYTES = 16 * 1024 * 1024;
const REMEMBER_MS = hours(1);

interface SentEvent {
  readonly event: EventMessage;
  readonly context: MessageProperties | undefined;
}

interface Published {
  readonly events: SentEvent[];
  bytes: number;
  untilMs: number;
}

export class EventSender {
  readonly #runtime: Runtime;
  readonly #machine: WorkflowMachine;
  /** The latest unfinished call for each workflow. */
  readonly #sending: Map<string, Promise<unknown>> = new Map();
  /** Events that were published during a store outage, by workflow. */
  readonly #published: Map<string, Published> = new Map();
  #publishedBytes = 0;

  constructor(runtime: Runtime, machine: WorkflowMachine) {
    this.#runtime = runtime;
    this.#machine = machine;
  }

  /** @throws WorkflowError WORKFLOW_VALUE_INVALID, or the errors of `publish` */
  async send(key: WorkflowKey, event: EventMessage): Promise<void> {
    const problem = exceededLimit(event);
    if (problem !== undefined)
      throw new WorkflowError('WORKFLOW_VALUE_INVALID', `workflow ${keyOf(key)}: ${problem}`, { workflow: key });
    const text = keyText(key);
    const deliver = (): Promise<void> => this.#deliver(key, text, event);
    const sending = this.#sending.get(text)?.then(deliver, deliver) ?? deliver();
    this.#sending.set(text, sending);
    try {
      await sending;
    } finally {
      if (this.#sending.get(text) === sending) this.#sending.delete(text);
    }
  }

  async #deliver({ name, id }: WorkflowKey, text: string, event: EventMessage): Promise<void> {
    const { directEvents, ends, telemetry } = this.#machine;
    if (directEvents.hasPlugins && !ends.isClosed) return this.#deliverWithPlugins(name, text, event);
    const sent = { event, context: telemetry.contextOf({}, { workflow: name, id, kind: event.kind }) };
    const result = await this.#store(name, text, sent);
    if (result === 'stored') return;
    await this.#runtime.publisher(eventTopic(name)).publish(sent.event, { key: id });
    if (result === 'failed') this.#remember(text, sent);
  }

  async #deliverWithPlugins(name: string, text: string, original: EventMessage): Promise<void> {
    let unstored: SentEvent | undefined;
    await this.#machine.directEvents.sendWithPlugins(name, original, async (event, context) => {
      const result = await this.#store(name, text, { event, context });
      if (result === 'failed') unstored = { event, context };
      return result === 'stored';
    });
    if (unstored !== undefined) this.#remember(text, unstored);
  }

  /** Stores the workflow's published events first. The store drops whichever copy arrives second. */
  async #store(name: string, text: string, sent: SentEvent): Promise<'stored' | 'declined' | 'failed'> {
    const { clock, directEvents } = this.#machine;
    const published = this.#published.get(text);
    const earlier = published !== undefined && published.untilMs > clock.now() ? published.events : [];
    try {
      for (const { event, context } of earlier) await directEvents.store(name, event, context);
      this.#forget(text);
      return (await directEvents.store(name, sent.event, sent.context)) ? 'stored' : 'declined';
    } catch {
      // The event handler meets the same error and reports it.
      return 'failed';
    }
  }

  #remember(text: string, sent: SentEvent): void {
    const published: Published = this.#published.get(text) ?? { events: [], bytes: 0, untilMs: 0 };
    const bytes = eventBytes(sent.event);
    published.events.push(sent);
    published.bytes += bytes;
    // The store no longer recognizes the events of a purged workflow as duplicates.
    published.untilMs = this.#machine.clock.now() + Math.min(REMEMBER_MS, this.#machine.retentionMs);
    this.#published.set(text, published);
    this.#publishedBytes += bytes;
    for (const oldest of this.#published.keys()) {
      if (this.#publishedBytes <= MAX_REMEMBERED_BYTES) return;
      this.#forget(oldest);
    }
  }

  #forget(text: string): void {
    this.#publishedBytes -= this.#published.get(text)?.bytes ?? 0;
    this.#published.delete(text);
  }
}
