// Gives `outbox.add` the logger and the telemetry of the runtime that uses the outbox.
import type { MessageProperties } from '../../core/message/properties.js';
import type { Logger } from '../../ports/logger.js';
import type { OutboxStore } from '../../ports/outbox-store.js';

export interface OutboxObserver {
  readonly logger?: Logger;
  /** The caller's trace context, as message properties. */
  currentTraceContext(): MessageProperties | undefined;
}

export const observerByOutboxStore: WeakMap<OutboxStore, OutboxObserver> = new WeakMap();
