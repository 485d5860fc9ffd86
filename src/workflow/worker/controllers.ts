// The controllers that a worker runs for each of its workflow types.
import type { WorkflowKey } from '../../ports/workflow-store.js';
import { CALLBACK_KEY_RECORD_PREFIX, createKeyLogController } from '../intake/callback-keys.js';
import {
  TRIGGER_RECORD_PREFIX,
  createTriggerController,
  type TriggerControllerDependencies,
} from '../intake/trigger-forwarding.js';
import { START_ORDER_RECORD_PREFIX, LIMITER_RECORD_PREFIX } from '../limits/limit-protocol.js';
import { createStartOrderController, hasNoRunningWorkflow } from '../limits/start-order.js';
import { createLimiterController, isLimiterUnused } from '../limits/limiter.js';
import { SCHEDULE_RECORD_PREFIX, isScheduleDeleted } from '../schedules/schedule-state.js';
import { createScheduleController } from '../schedules/scheduler.js';
import { ControllerActivation, type ControllerDependencies } from './controller-activation.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';
import { NEXT_RUN_RECORD_PREFIX } from '../intake/next-run-commands.js';
import { createNextRunController, isNextRunControllerUnused } from '../intake/next-run-controller.js';

type AnyControllerActivation = Pick<ControllerActivation<never, never>, keyof ControllerActivation<never, never>>;

/** Returns undefined if the key belongs to a workflow. */
export function createControllerActivation(
  key: WorkflowKey,
  deps: ControllerDependencies & TriggerControllerDependencies & Pick<ActivationDependencies, 'trouble'>,
): AnyControllerActivation | undefined {
  if (key.name.startsWith(TRIGGER_RECORD_PREFIX))
    return new ControllerActivation(key, deps, createTriggerController(key, deps), () => false);
  if (key.name.startsWith(CALLBACK_KEY_RECORD_PREFIX))
    return new ControllerActivation(key, deps, createKeyLogController(key, deps), () => true);
  if (key.name.startsWith(SCHEDULE_RECORD_PREFIX))
    return new ControllerActivation(key, deps, createScheduleController(key, deps), isScheduleDeleted);
  if (key.name.startsWith(NEXT_RUN_RECORD_PREFIX))
    return new ControllerActivation(key, deps, createNextRunController(key, deps), isNextRunControllerUnused);
  if (key.name.startsWith(LIMITER_RECORD_PREFIX))
    return new ControllerActivation(key, deps, createLimiterController(key, deps), isLimiterUnused);
  if (key.name.startsWith(START_ORDER_RECORD_PREFIX))
    return new ControllerActivation(key, deps, createStartOrderController(key, deps), () =>
      hasNoRunningWorkflow(key, deps),
    );
  return undefined;
}
