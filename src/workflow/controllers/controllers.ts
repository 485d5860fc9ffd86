// The controllers that a worker runs for each of its workflow types.
import type { WorkflowKey, WorkflowVersion } from '../../ports/workflow-store.js';
import { ARRIVALS_PREFIX, LIMITER_PREFIX } from '../limits/limit-protocol.js';
import { createArrivalsController } from './arrivals.js';
import { createLimiterController } from './limiter.js';
import { SCHEDULE_PREFIX } from '../schedules/schedule-state.js';
import { createScheduleController } from './scheduler.js';
import type { ActivationDependencies } from '../worker/activation-parts.js';
import type { IntakeDependencies } from '../worker/event-intake.js';
import { CONTROLLER_VERSION } from '../events/controller-record.js';
import { ControllerRun } from './controller-run.js';

type AnyControllerRun = Pick<ControllerRun<never, never>, keyof ControllerRun<never, never>>;

/** Includes the limiters of types without limits, which release their queues after a deploy removes the limits. */
export function controllerVersions(workflows: readonly string[]): WorkflowVersion[] {
  return workflows.flatMap((workflow) =>
    [SCHEDULE_PREFIX, LIMITER_PREFIX, ARRIVALS_PREFIX].map((prefix) => ({
      name: prefix + workflow,
      version: CONTROLLER_VERSION,
    })),
  );
}

/** Returns undefined if the key belongs to a workflow. */
export function controllerFor(
  key: WorkflowKey,
  parts: ActivationDependencies & IntakeDependencies,
): AnyControllerRun | undefined {
  if (key.name.startsWith(SCHEDULE_PREFIX)) return new ControllerRun(key, parts, createScheduleController(key, parts));
  if (key.name.startsWith(LIMITER_PREFIX)) return new ControllerRun(key, parts, createLimiterController(key, parts));
  if (key.name.startsWith(ARRIVALS_PREFIX)) return new ControllerRun(key, parts, createArrivalsController(key, parts));
  return undefined;
}
