// Tells the browser which dashboard it has signed in to.
import { VERSION } from '../../../core/base/version.js';
import { createBrokerProbe } from '../../operations/monitor/broker-probe.js';
import type { CachedRead } from '../../operations/monitor/cached-read.js';
import type { DashboardContext } from '../context.js';
import { getRoute, type Route } from '../route.js';
import { handlerLabelOf } from '../../operations/handler-labels.js';

export interface Session {
  readonly readOnly: boolean;
  /** True in `pulsework dashboard`, which runs no handlers. */
  readonly standalone: boolean;
  readonly namespace: string;
  readonly host: string;
  readonly processId: number;
  readonly version: string;
  readonly nowMs: number;
  /** The handlers that are not shown by their names. */
  readonly handlerLabels: readonly { readonly name: string; readonly label: string }[];
  readonly broker: 'connecting' | 'connected' | 'unreachable';
}

export function brokerProbeFor({ transport, clock, startPlan }: DashboardContext): CachedRead<true> {
  return createBrokerProbe(transport, clock, startPlan().options.namespace);
}

export function sessionRoutes({
  readOnly,
  config,
  clock,
  startPlan,
  runtime,
  getOrCreateService,
  getHandlerPlans,
}: DashboardContext): Route[] {
  const { namespace, environment } = startPlan().options;
  const { host, processId } = environment;
  const session = { readOnly, standalone: config !== undefined, namespace, host, processId, version: VERSION };
  const brokerState = async (): Promise<Session['broker']> => {
    const { value, error } = await getOrCreateService(brokerProbeFor).get();
    if (error !== undefined || runtime.stalls().some(({ kind }) => kind === 'connection')) return 'unreachable';
    return value === undefined ? 'connecting' : 'connected';
  };
  return [
    getRoute('session', async (): Promise<Session> => ({
      ...session,
      broker: await brokerState(),
      nowMs: clock.now(),
      handlerLabels: getHandlerPlans()
        .map((plan) => ({ name: plan.name, label: handlerLabelOf(plan) }))
        .filter(({ name, label }) => label !== name),
    })),
  ];
}
