// Separates what a local step returns into its value and its encoded messages.
import { PulseworkError, toError } from '../../core/base/errors.js';
import { isTopic, type OutgoingMessage } from '../../core/message/topic.js';
import { isOutcome, outcomeProblem, type Success } from '../../core/outcome/outcome.js';
import type { OutgoingRow } from '../../ports/workflow/workflow-store.js';
import type { ReturnedResult } from '../execution/step-end.js';

export type EncodeStepMessage = (message: OutgoingMessage, index: number) => Promise<OutgoingRow>;

/** Whether a step has returned more than a plain value, so that it needs `encodeReturnedMessages`. */
export function mayHaveMessages(returned: unknown): boolean {
  return isSuccess(returned) || isBareMessage(Array.isArray(returned) ? returned[0] : returned);
}

/** The value that the workflow's code receives. Returns any outcome but a success unchanged. */
export function unwrapStepValue(returned: unknown): unknown {
  return isSuccess(returned) ? returned.result?.value : returned;
}

/** Never rejects, because the step has done its work and must not count as failed. */
export async function encodeReturnedMessages(returned: unknown, encode: EncodeStepMessage): Promise<ReturnedResult> {
  if (!isSuccess(returned)) return refused('a message must be passed to success() or stepResult()');
  const value = unwrapStepValue(returned);
  if (isOutcome(value)) return refused('the value of stepResult() must not be an outcome');
  if (isBareMessage(value)) return refused('stepResult() expects the value before the messages');
  const problem = outcomeProblem({ ...returned, result: undefined });
  if (problem !== undefined) return refused(problem);
  try {
    const messages: OutgoingRow[] = [];
    for (const [index, message] of returned.messages.entries()) messages.push(await encode(message, index));
    return { value, messages };
  } catch (error) {
    return { value, refusal: toError(error) };
  }
}

function refused(problem: string): ReturnedResult {
  return { value: undefined, refusal: new PulseworkError('WORKFLOW_VALUE_INVALID', problem) };
}

function isSuccess(value: unknown): value is Success<unknown> {
  return isOutcome(value) && value.kind === 'success';
}

/** The value of a compensation is ignored, so such a message would be lost silently. */
function isBareMessage(value: unknown): boolean {
  if (typeof value !== 'object' || value === null || !('topic' in value && 'payload' in value)) return false;
  return 'options' in value && isTopic(value.topic);
}
