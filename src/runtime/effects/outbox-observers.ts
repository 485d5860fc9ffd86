// Gives `outbox.add` the logger and the telemetry of the runtime that uses the outbox.
import { toError } from '../../core/base/errors.js';
import type { MessageProperties } from '../../core/message/properties.js';
import type { Logger } from '../../ports/logger.js';
import type { OutboxStore } from '../../ports/outbox-store.js';
import type { Telemetry } from '../../ports/telemetry.js';
import { consoleLogger } from '../../system/console-logger.js';

export interface OutboxObserver {
  readonly logger?: Logger;
  /** The caller's trace context, as message properties. */
  currentTraceContext(): MessageProperties | undefined;
}

const observerByOutboxStore: WeakMap<OutboxStore, OutboxObserver> = new WeakMap();

export function attachOutboxObserver(store: OutboxStore, observer: OutboxObserver): void {
  observerByOutboxStore.set(store, observer);
}

export function outboxObserverOf(store: OutboxStore): OutboxObserver | undefined {
  return observerByOutboxStore.get(store);
}

/** As in a runtime, a telemetry error is logged and does not affect the message. */
export function observeWithoutRuntime(store: OutboxStore, telemetry: Telemetry): void {
  const { logger = consoleLogger() } = outboxObserverOf(store) ?? {};
  const currentTraceContext = (): MessageProperties | undefined => {
    try {
      return telemetry.contextOf?.({});
    } catch (error) {
      logger.error('telemetry failed', { hook: 'contextOf', error: toError(error) });
      return undefined;
    }
  };
  attachOutboxObserver(store, { logger, currentTraceContext });
}
