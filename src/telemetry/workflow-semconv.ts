// Workflow attributes, which the conventions do not cover. A test compares them with docs/reference/telemetry.md.

export const WORKFLOW_NAME = 'pulsework.workflow.name';
export const WORKFLOW_ID = 'pulsework.workflow.id';
export const WORKFLOW_RUN = 'pulsework.workflow.run';
export const WORKFLOW_VERSION = 'pulsework.workflow.version';
export const WORKFLOW_STATUS = 'pulsework.workflow.status';
export const WAIT_REASON = 'pulsework.wait.reason';
export const SCHEDULE_ID = 'pulsework.schedule.id';
export const SKIP_REASON = 'pulsework.skip.reason';
export const STEP_NAME = 'pulsework.step.name';
export const STEP_OUTCOME = 'pulsework.step.outcome';
