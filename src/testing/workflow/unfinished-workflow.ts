// Explains why a workflow under test cannot finish, from its pending waits and the last logged warning.
import type { WorkflowWait } from '../../core/formats/workflow-journal.js';
import type { LogFields, Logger } from '../../ports/logger.js';
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { remedyForHandover } from '../../workflow/rollouts/handover.js';
import { describeWait } from '../../workflow/execution/command.js';
import { describeKey } from '../../workflow/define/workflow-errors.js';
import { isError } from '../../core/base/errors.js';
import { mistakesOnlyLogger } from '../runtime/visible-mistakes.js';

/** Keeps the last warning. Logs are silent in tests, but often hold the only explanation of a stall. */
export class LastWarningRecorder {
  text: string | undefined;

  /** Wraps `logger` to capture its warnings. A mistake in the code under test is shown even if `logger` is silent. */
  wrapLogger(logger: Logger): Logger {
    const mistakes = mistakesOnlyLogger('testWorkflow');
    const recording = (level: 'warn' | 'error') => (message: string, fields?: LogFields) => {
      if (!isSymptom(fields)) this.text = formatWarning(message, fields);
      logger[level](message, fields);
      if (logger.isEnabled?.('warn') === false) mistakes.warn(message, fields);
    };
    return {
      isEnabled: (level) => level === 'warn' || level === 'error' || (logger.isEnabled?.(level) ?? true),
      debug: (message, fields) => logger.debug(message, fields),
      info: (message, fields) => logger.info(message, fields),
      warn: recording('warn'),
      error: recording('error'),
    };
  }
}

/** Skipped time causes summaries of stalls, and stalls that only say that a workflow waits. They would hide the cause. */
export function isSymptom({ kind, stalls }: LogFields = {}): boolean {
  return kind === 'workflow' || stalls !== undefined;
}

export function formatWarning(message: string, fields: LogFields = {}): string {
  const { reason, error } = fields;
  const why = reason ?? (isError(error) ? error.message : undefined);
  return typeof why === 'string' ? `${message} (${why})` : message;
}

/** @param ranLocally Whether the workflow itself executed the named step. */
export function describeUnfinishedWorkflow(
  key: WorkflowKey,
  record: WorkflowRecord | undefined,
  warning: string | undefined,
  ranLocally: (step: string) => boolean,
): string {
  const warned = warning === undefined ? '' : `; the last warning was: ${warning}`;
  if (record === undefined) {
    return `there is no workflow ${describeKey(key)}: it was not started, or its start was rejected${warned}`;
  }
  const { status, error, waits } = record;
  const state = `the workflow is ${status} and cannot finish`;
  if (error !== undefined) return `${state}: ${error.message}`;
  const handover = waits.find((wait) => wait.handover !== undefined);
  if (handover !== undefined) return `${state}: it waits for ${handover.name}; ${remedyForHandover(handover)}`;
  const what = waits.map((wait) => describePendingWait(wait, ranLocally)).join(', ');
  return `${state}${what === '' ? '' : `: it waits for ${what}`}${warned}`;
}

function describePendingWait(wait: WorkflowWait, ranLocally: (step: string) => boolean): string {
  const { command, name } = wait;
  const what = describeWait(wait);
  if (command !== 'step' && command !== 'compensate') return what;
  return ranLocally(command === 'step' ? name : `undo ${name}`)
    ? `${what}, which awaits a promise that advancing the fake clock does not resolve`
    : `${what}, which no handler has answered with stepResult or stepFailure`;
}
