// Entry point `pulsework/plugins`: the built-in plugins, connected to their system dependencies.
import { drainOnSignals as drainOnSignalsOf, type DrainOnSignalsOptions } from './plugins/drain-on-signals.js';
import type { Plugin } from './ports/plugin.js';
import { systemProcessSignals } from './system/process-signals.js';

export { auditLog } from './plugins/audit-log.js';
export type { AuditCounts, AuditLog, AuditLogOptions, AuditRecord } from './plugins/audit-log.js';
export { healthEndpoint } from './plugins/health-endpoint.js';
export type { HealthEndpoint, HealthEndpointOptions } from './plugins/health-endpoint.js';
export { rateLimit } from './plugins/rate-limit.js';
export type { RateLimitOptions } from './plugins/rate-limit.js';
export type { DrainOnSignalsOptions } from './plugins/drain-on-signals.js';
export { slowHandlerWarning } from './plugins/slow-handler-warning.js';
export type { SlowHandlerWarningOptions } from './plugins/slow-handler-warning.js';
export type { ProcessSignals } from './ports/process-signals.js';

/**
 * Creates a plugin that shuts down gracefully on the first SIGTERM or SIGINT, and closes immediately on the second. A
 * repeat of the first signal within 500 ms is ignored. A third signal has its default effect. The plugin never exits
 * the process; await `runtime.closed` to do that.
 * @throws ConfigurationError if an option is invalid or unknown.
 * @example
 * const runtime = await Runtime.start({ transport, handlers, plugins: [drainOnSignals()] });
 * await runtime.closed;
 */
export function drainOnSignals(options: DrainOnSignalsOptions = {}): Plugin {
  return drainOnSignalsOf(options, systemProcessSignals);
}
