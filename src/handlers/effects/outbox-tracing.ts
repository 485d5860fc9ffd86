// Gives `outbox.add` the trace context of its caller. The `telemetry` option of a runtime that uses the outbox goes before
// the process's SDK, because it may have a propagator of its own.
import { toError } from '../../core/base/errors.js';
import type { MessageProperties } from '../../core/message/properties.js';
import type { OutboxStore } from '../../ports/outbox-store.js';
import { activeTraceProperties } from '../../system/active-trace.js';
import { consoleLogger } from '../../system/console-logger.js';

type TraceSource = () => MessageProperties | undefined;

const traceSourceByOutboxStore: WeakMap<OutboxStore, TraceSource> = new WeakMap();

export function setOutboxTraceSource(store: OutboxStore, source: TraceSource): void {
  traceSourceByOutboxStore.set(store, source);
}

export function hasOutboxTraceSource(store: OutboxStore): boolean {
  return traceSourceByOutboxStore.has(store);
}

/** As in a runtime, a telemetry error is logged and does not affect the message. */
export function currentTraceContextFor(store: OutboxStore): MessageProperties | undefined {
  try {
    return traceSourceByOutboxStore.get(store)?.() ?? activeTraceProperties();
  } catch (error) {
    consoleLogger().error('telemetry failed', { hook: 'contextOf', error: toError(error) });
    return undefined;
  }
}
