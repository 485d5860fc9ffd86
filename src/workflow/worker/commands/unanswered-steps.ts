// Finds the remote steps whose service may have executed a request without answering it. If such a step ends without a
// result, nothing compensates that work.
import type { JournalEntry } from '../../../core/formats/workflow-journal.js';
import { isStep, type StepCommand } from '../../execution/commands/step.js';
import type { Execution } from '../../execution/execution.js';
import { stepGraceEndMs } from './workflow-timeout.js';

/** Call before the entry is applied. */
export function unansweredSteps(entry: JournalEntry, execution: Execution): StepCommand[] {
  return execution.open.filter(
    (command): command is StepCommand =>
      isStep(command) &&
      command.compensatesLateReply &&
      (hasUnansweredEarlierRequest(command) || endsWaitForReply(entry, command, execution)),
  );
}

/** The failure of a later request, such as "busy", says nothing about it. A held step has logged its key already. */
function hasUnansweredEarlierRequest({ attempt, attempts, keptKey, requests }: StepCommand): boolean {
  if (attempt.kind === 'stuck') return false;
  return keptKey?.hasBegun === true || [...requests.begunAttempts].some((begun) => begun !== attempts);
}

function endsWaitForReply(entry: JournalEntry, command: StepCommand, execution: Execution): boolean {
  if (entry.kind !== 'failed' || entry.at !== command.at) return false;
  if (command.attempt.kind === 'overdue' && entry.atMs >= command.attempt.dueMs) return true;
  return command.isAskingAgain && stepGraceEndMs(execution, command) <= entry.atMs;
}
