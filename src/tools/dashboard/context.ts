// The application that a dashboard shows, as its routes see it.
import { setMaxListeners } from 'node:events';
import { PulseworkError, toError } from '../../core/base/errors.js';
import { planApplication } from '../operations/application-plan.js';
import type { PulseworkConfig } from '../operations/config.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { Transport } from '../../ports/transport.js';
import { readerTransportOf } from '../../handlers/base/reader-transport.js';
import type { RuntimeInternals } from '../../handlers/runtime.js';
import type { HandlerPlan } from '../../handlers/plan/handler-plan.js';
import { allPlansOf, type StartPlan } from '../../handlers/plan/start-checks.js';
import { captureAsyncContext, type RunInContext } from '../../system/async-context.js';
import type { DashboardOptions } from './dashboard-options.js';

export interface DashboardContext extends RuntimeInternals {
  /** Set only in `pulsework dashboard`, whose runtime has no handlers. */
  readonly config: PulseworkConfig | undefined;
  readonly transport: Transport;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly readOnly: boolean;
  /** A link template that contains `{traceId}`. */
  readonly traceUrl: string | undefined;
  /** Aborts when the runtime begins to shut down. */
  readonly signal: AbortSignal;
  /** Leaves the async context of a request. Start a redrive or replay in it, because it runs handlers. */
  readonly outsideRequest: RunInContext;
  /** The application's handlers, including those of workflows. The list can grow after startup. */
  readonly getHandlerPlans: () => readonly HandlerPlan[];
  /** Calls `create` once per dashboard, so that views can share its result. */
  readonly getOrCreateService: <T>(create: (context: DashboardContext) => T) => T;
  /** Runs `listener` after each change request, also one that has failed. */
  readonly onChange: (listener: () => void) => void;
  readonly notifyChange: () => void;
  /** Runs `close` after `signal` aborts. The drain awaits it, so it may wait for changes but never for reads. */
  readonly onClose: (close: () => unknown) => void;
}

export function openDashboardContext(
  internals: RuntimeInternals,
  { readOnly = false, traceUrl }: DashboardOptions,
  config: PulseworkConfig | undefined,
): { readonly context: DashboardContext; readonly close: () => Promise<void> } {
  const startPlan = (): StartPlan => withDashboardTransport(internals.startPlan());
  const { transport, clock, logger } = startPlan().options;
  const configuredPlans = config && planApplication(config).plans;
  const services = new Map<unknown, unknown>();
  const cleanups: (() => unknown)[] = [];
  const changeListeners: (() => void)[] = [];
  const closing = new AbortController();
  setMaxListeners(0, closing.signal);
  const cleanUp = async (cleanup: () => unknown): Promise<void> => {
    try {
      await cleanup();
    } catch (error) {
      logger.warn('dashboard cleanup failed', { error: toError(error) });
    }
  };
  const context: DashboardContext = {
    ...internals,
    startPlan,
    config,
    transport,
    clock,
    logger,
    readOnly,
    traceUrl,
    signal: closing.signal,
    outsideRequest: captureAsyncContext(),
    getHandlerPlans: () => configuredPlans ?? allPlansOf(internals.startPlan()),
    getOrCreateService: <T>(create: (context: DashboardContext) => T): T => {
      if (!services.has(create)) services.set(create, create(context));
      return services.get(create) as T;
    },
    onChange: (listener) => void changeListeners.push(listener),
    notifyChange: () => changeListeners.forEach((listener) => listener()),
    onClose: (cleanup) => void (closing.signal.aborted ? cleanUp(cleanup) : cleanups.push(cleanup)),
  };
  const close = async (): Promise<void> => {
    closing.abort(new PulseworkError('ALREADY_CLOSED', 'the dashboard is shutting down'));
    await Promise.all(cleanups.map(cleanUp));
  };
  return { context, close };
}

/** The dashboard follows `status` to a second client. Without `status`, it must not open a connection of its own. */
function withDashboardTransport(plan: StartPlan): StartPlan {
  const { options } = plan;
  const transport = options.status === false ? options.transport : readerTransportOf(options.transport);
  return transport === options.transport ? plan : { ...plan, options: { ...options, transport } };
}
