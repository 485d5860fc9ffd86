// Tells the browser which dashboard it has signed in to.
import { VERSION } from '../../core/base/version.js';
import type { DashboardContext } from '../context.js';
import { read, type Route } from '../route.js';

export interface Session {
  readonly readOnly: boolean;
  /** True in `pulsework dashboard`, which runs no handlers. */
  readonly standalone: boolean;
  readonly namespace: string;
  readonly host: string;
  readonly processId: number;
  readonly version: string;
  readonly nowMs: number;
}

export function sessionRoutes({ readOnly, config, clock, startPlan }: DashboardContext): Route[] {
  const { namespace, environment } = startPlan().options;
  const { host, processId } = environment;
  const session = { readOnly, standalone: config !== undefined, namespace, host, processId, version: VERSION };
  return [read('session', (): Session => ({ ...session, nowMs: clock.now() }))];
}
