// Warns a worker that has a workflow codec about processes that write plain data because they lack the codec.
import { minutes } from '../../core/base/options.js';
import { isEncoded } from '../../core/formats/workflow-codec.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { InboxEvent, WorkflowKey, WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import { barrierSentMs } from './events/barrier-event.js';
import type { EventMessage } from '../events/event-message.js';

const WARNING_INTERVAL_MS = minutes(10);
const MESSAGE =
  'workflow data is not encoded; set the "workflowCodec" option in every worker, client and service that replies to remote steps';

export class PlainDataWarning {
  readonly #clock: Clock;
  readonly #logger: Logger;
  /** Older data may predate the codec, so it is not reported. */
  readonly #startedMs: number;
  #nextWarningMs = -Infinity;

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
    this.#startedMs = clock.now();
  }

  /** @param snapshot as it is stored, before decoding */
  checkSnapshot({ record, inbox }: WorkflowSnapshot): void {
    if (isPlainData(record.input)) this.#warn(record, record.createdMs, 'start', 'store');
    this.checkInbox(record, inbox);
  }

  /** @param events as they are stored, before decoding */
  checkInbox(key: WorkflowKey, events: readonly InboxEvent[]): void {
    for (const { payload, atMs, kind } of events) if (isPlainData(payload)) this.#warn(key, atMs, kind, 'store');
  }

  /** @param event was plain on the topic. Barriers always are, because they hold no user data. */
  checkTopicEvent(name: string, event: EventMessage, publishTimeMs: number): void {
    const values =
      event.kind === 'start' ? [event.input, event.signal?.payload] : ['payload' in event ? event.payload : undefined];
    if (values.some(isPlainData) && barrierSentMs(event) === undefined) {
      this.#warn({ name, id: event.id }, publishTimeMs, event.kind, 'topic');
    }
  }

  #warn({ name, id }: WorkflowKey, writtenMs: number, event: string, foundIn: 'store' | 'topic'): void {
    const nowMs = this.#clock.now();
    if (writtenMs <= this.#startedMs || nowMs < this.#nextWarningMs) return;
    this.#nextWarningMs = nowMs + WARNING_INTERVAL_MS;
    this.#logger.warn(MESSAGE, { workflow: name, id, event, foundIn });
  }
}

function isPlainData(value: unknown): boolean {
  return value !== undefined && value !== null && !isEncoded(value);
}
