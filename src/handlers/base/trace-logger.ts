// Writes log lines in the trace of the message or workflow that they are about.
import type { LogFields, LogLineLevel, Logger } from '../../ports/logger.js';
import type { Telemetry } from '../../ports/telemetry.js';
import type { TraceScope } from '../../ports/trace-scope.js';
import { traceLookupOf } from './trace-scopes.js';

/** Adds the fields of the scope that `scopeOf` finds for a line. A line that names a trace or a span keeps it. */
export function withTraces(logger: Logger, scopeOf: (fields: LogFields) => TraceScope | undefined): Logger {
  const at =
    (level: LogLineLevel): Logger['info'] =>
    (message, fields) => {
      const scope =
        fields && fields['trace_id'] === undefined && fields['span_id'] === undefined ? scopeOf(fields) : undefined;
      // The result may be a promise, whose rejection `safeLogger` handles.
      if (scope === undefined) return logger[level](message, fields);
      return scope.runInSpan(() => logger[level](message, { ...fields, ...scope.logFields }));
    };
  const isEnabled = (level: LogLineLevel): boolean => logger.isEnabled?.(level) ?? true;
  return { isEnabled, debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error') };
}

/**
 * Gives the active trace to each line about a message or a workflow. Other lines get none, because a socket or a shared
 * timer keeps the trace of whichever call created it.
 */
export function withActiveTrace(logger: Logger, telemetry: Telemetry | undefined): Logger {
  const findTrace = traceLookupOf(telemetry);
  if (findTrace === undefined) return logger;
  return withTraces(logger, ({ messageId, workflow, id }) =>
    messageId !== undefined || (workflow !== undefined && id !== undefined) ? findTrace() : undefined,
  );
}
