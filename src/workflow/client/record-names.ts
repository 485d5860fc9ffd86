// The names under which a workflow type keeps records in the store. The workers that register the type own them.
import type { WorkflowKey, WorkflowVersion } from '../../ports/workflow-store.js';
import { PRESENCE_RECORD_PREFIX } from '../releases/presence-entries.js';
import { CONTROLLER_FORMAT_VERSION } from '../records/controller-record.js';
import { CALLBACK_KEY_RECORD_PREFIX } from '../intake/callback-keys.js';
import { TRIGGER_RECORD_PREFIX } from '../intake/trigger-forwarding.js';
import { START_ORDER_RECORD_PREFIX, LIMITER_RECORD_PREFIX } from '../limits/limit-protocol.js';
import { SCHEDULE_RECORD_PREFIX } from '../schedules/schedule-state.js';
import { queryRecordVersionOf } from './remote-query.js';
import { SEED_SECRET_RECORD_PREFIX } from '../intake/seed-secret.js';
import { HOLDS_RECORD_PREFIX } from '../intake/shared-lags.js';
import { NEXT_RUN_RECORD_PREFIX } from '../intake/next-run-commands.js';

/** Whether a record belongs to a schedule, a limit or a query instead of a workflow. */
export function isInternalRecord({ name }: WorkflowKey): boolean {
  return name.startsWith('pulsework/');
}

/** Includes the limiters of types without limits, which release their queues after a deploy removes the limits. */
export function controllerRecordVersions(workflows: readonly string[]): WorkflowVersion[] {
  return workflows.flatMap((workflow) =>
    [
      SCHEDULE_RECORD_PREFIX,
      LIMITER_RECORD_PREFIX,
      START_ORDER_RECORD_PREFIX,
      CALLBACK_KEY_RECORD_PREFIX,
      NEXT_RUN_RECORD_PREFIX,
    ].map((prefix) => ({
      name: prefix + workflow,
      version: CONTROLLER_FORMAT_VERSION,
    })),
  );
}

export function controllerNamesOf(workflow: string): readonly string[] {
  return controllerRecordVersions([workflow]).map(({ name }) => name);
}

export function queryNameOf(workflow: string): string {
  return queryRecordVersionOf({ name: workflow, version: 0 }).name;
}

/** Schedules come first, because they create the others. */
export function recordNamesOf(workflow: string): readonly string[] {
  return [
    ...controllerNamesOf(workflow),
    TRIGGER_RECORD_PREFIX + workflow,
    HOLDS_RECORD_PREFIX + workflow,
    PRESENCE_RECORD_PREFIX + workflow,
    SEED_SECRET_RECORD_PREFIX + workflow,
    workflow,
    queryNameOf(workflow),
  ];
}
