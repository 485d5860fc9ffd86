// Reads trace scopes from telemetry. The members that provide them are internal, but a user's proxy or wrapper may
// answer for them or throw. That is no error of the user, and only means that there is no scope.
import type { MessageProperties } from '../../core/message/properties.js';
import type { Telemetry } from '../../ports/telemetry.js';
import type { TraceScope } from '../../ports/trace-scope.js';

/** Finds the trace that `properties` carry, or the active one if they are omitted. Never throws. */
export type TraceLookup = (properties?: MessageProperties) => TraceScope | undefined;

/** Undefined if the telemetry provides no scopes. */
export function traceLookupOf(telemetry: Telemetry | undefined): TraceLookup | undefined {
  // The option is not validated yet. A proxy that invents its members does not pass `in`.
  if (typeof telemetry !== 'object' || !('traceScopeOf' in telemetry)) return undefined;
  return (properties) => {
    try {
      return validScope(telemetry.traceScopeOf?.(properties));
    } catch {
      return undefined;
    }
  };
}

/** Never throws. */
export function traceScopeOfObserver(observer: {
  readonly traceScope?: TraceScope | undefined;
}): TraceScope | undefined {
  try {
    return validScope(observer.traceScope);
  } catch {
    return undefined;
  }
}

function validScope(scope: TraceScope | undefined): TraceScope | undefined {
  return scope?.kind === 'trace-scope' ? scope : undefined;
}
