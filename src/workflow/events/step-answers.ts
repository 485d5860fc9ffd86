// Helpers for handlers that run remote steps. The reply is an outgoing message of the outcome, so the broker confirms
// it before the request is acknowledged.
import { redactText } from '../../core/outcome/redaction.js';
import { HandlerDelivery } from '../../handlers/invoke/handler-run.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { ConfigurationError, describeValue, isError } from '../../core/base/errors.js';
import { findRefusedValue } from '../../core/base/refused-value.js';
import type { OutgoingMessage, Topic } from '../../core/message/topic.js';
import { checkOptionsArgument, option, type OptionTable } from '../../core/base/option-table.js';
import { OptionChecker, isDurationMs } from '../../core/base/options.js';
import {
  poison,
  retry,
  retryAfter,
  success,
  type Outcome,
  type Poison,
  type Retry,
  type RetryAfter,
  type Success,
} from '../../core/outcome/outcome.js';
import type { JournalError } from '../../core/formats/workflow-journal.js';
import { toJournalError } from '../define/recorded-error.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { workflowNameOf, type WorkflowReference } from '../define/definition.js';
import type { RunningStep } from '../define/step-options.js';
import { eventTopic } from './event-message.js';
import { toStoredValue } from '../define/plain-value.js';
import {
  STEP_ADDRESS_PROPERTY,
  parseStepAddress,
  type StepAddress,
  type StepDonePayload,
} from '../../core/formats/step-address.js';
import { messageIdOf } from './workflow-ids.js';

type StepRequest = Pick<Delivery, 'properties'>;

/** The workflow step that sent a message. */
export interface RemoteStepCall {
  readonly workflow: WorkflowKey;
  /** The step name. */
  readonly step: string;
  /** Unique to this step and stable across attempts and redeliveries. */
  readonly idempotencyKey: string;
  /** The step's attempt number as counted by the workflow, starting at 1. */
  readonly attempt: number;
}

export interface StepFailureOptions {
  /**
   * `true` retries according to the step's policy, and a number retries after that many milliseconds. Both count as a
   * failed attempt. `false` fails the step permanently. An invalid number, such as NaN, throws, so the handler's policy
   * retries the request, and dead-letters it after the last attempt.
   * @default true
   */
  readonly retry?: boolean | number | undefined;
}

/**
 * Returns the step that sent this message, or undefined if no workflow sent it.
 * @throws PulseworkError WORKFLOW_VALUE_INVALID
 */
export function remoteStep(delivery: StepRequest): RemoteStepCall | undefined {
  const address = replyAddressOf(delivery);
  if (address === undefined) return undefined;
  const { name, id, step, idempotencyKey, attempt } = address;
  return { workflow: { name, id }, step, idempotencyKey, attempt };
}

/**
 * Completes a local step with `value`. The messages are recorded with it and then published, also if the workflow is
 * cancelled. A step without a value, and a compensation, return `success(...messages)`.
 * @param step the argument of the step's function
 * @example
 * return stepResult(step, payment, ledger.message({ cents: payment.cents }));
 */
export function stepResult<Value>(
  step: RunningStep,
  value: Value,
  ...messages: readonly OutgoingMessage[]
): Success<Value>;
/**
 * Completes a remote step with `value`. Once the step has a result, it ignores further replies. If no workflow sent the
 * message, this is the same as `success(...messages)`.
 * @param value any value that a local step may return
 * @param messages additional messages to publish
 * @throws WorkflowError WORKFLOW_VALUE_INVALID
 * @example
 * return stepResult(delivery, { trackingNumber });
 */
export function stepResult(delivery: StepRequest, value?: unknown, ...messages: readonly OutgoingMessage[]): Success;
export function stepResult(
  source: RunningStep | StepRequest,
  value?: unknown,
  ...messages: readonly OutgoingMessage[]
): Success<unknown> {
  if (!('properties' in source)) return { ...success(...messages), result: { value } };
  const address = replyAddressOf(source);
  if (address === undefined) return success(...messages);
  const plain = toStoredValue(value, `the result of step ${JSON.stringify(address.step)}`);
  return success(buildStepReply(address, plain === undefined ? {} : { value: plain }), ...messages);
}

/**
 * Reports a failed attempt to the workflow and acknowledges the message. The step's retry policy then applies instead
 * of the handler's. If no workflow sent the message, this returns `retry(reason)`, `retryAfter(ms, reason)` or
 * `poison(reason)`.
 *
 * Throwing or returning `retry` uses the handler's policy. List the reply topic in the handler's `publishes`, so that
 * the step fails at once if the request is dead-lettered. Otherwise the step may keep waiting.
 * @throws ConfigurationError
 * @example
 * return stepFailure(delivery, 'unknown address', { retry: false });
 */
export function stepFailure(
  delivery: StepRequest,
  reason: string | Error,
  options: StepFailureOptions = {},
): Success | Retry | RetryAfter | Poison {
  checkStepFailureArguments(reason, options);
  const { retry: again = true } = options;
  const address = replyAddressOf(delivery);
  if (address === undefined) return toFailureOutcome(reason, again);
  const redact = HandlerDelivery.redactRuleOf(delivery);
  const error: JournalError = isError(reason)
    ? toJournalError(reason, redact)
    : { name: 'Error', message: redactText(reason, redact) };
  const refusal = findRefusedValue(reason) && { hasRefusedValue: true };
  return { ...success(buildStepReply(address, { error, retry: again, ...refusal })), askedAgain: again !== false };
}

const STEP_FAILURE_OPTIONS = {
  retry: option.checkedSeparately(),
} satisfies OptionTable<StepFailureOptions>;

function checkStepFailureArguments(reason: unknown, options: StepFailureOptions): void {
  const check = new OptionChecker('stepFailure');
  if (typeof reason !== 'string' && !isError(reason)) {
    check.problem(`"reason" must be a string or an Error, got ${describeValue(reason)}`);
  }
  checkOptionsArgument(STEP_FAILURE_OPTIONS, options, check);
  check.throwIfAny();
  const { retry: again } = options;
  if (again !== undefined && typeof again !== 'boolean' && !isDurationMs(again)) {
    check.problem(`"retry" must be true, false or milliseconds, got ${describeValue(again)}`);
  }
  check.throwIfAny();
}

/**
 * Returns a workflow's event topic. List it in `publishes` of handlers that reply to remote steps.
 * @throws ConfigurationError
 */
export function workflowEvents(workflow: WorkflowReference): Topic<never> {
  const name = workflowNameOf(workflow);
  if (name !== undefined) return eventTopic(name);
  const what = describeValue(workflow);
  throw new ConfigurationError([`workflowEvents() takes a workflow's name, definition or class, got ${what}`]);
}

function toFailureOutcome(
  reason: string | Error,
  again: boolean | number,
): Extract<Outcome, Retry | RetryAfter | Poison> {
  if (typeof again === 'number') return retryAfter(again, reason);
  return again ? retry(reason) : poison(reason);
}

function replyAddressOf({ properties }: StepRequest): StepAddress | undefined {
  const text = properties[STEP_ADDRESS_PROPERTY];
  return text === undefined ? undefined : parseStepAddress(text);
}

/** The event id is stable across redeliveries. */
function buildStepReply(
  { replyTo, name, id, run, at, attempt }: StepAddress,
  end: Pick<StepDonePayload, 'value' | 'error' | 'retry' | 'hasRefusedValue'>,
): OutgoingMessage {
  const payload: StepDonePayload = { run, at, attempt, ...end };
  const eventId = messageIdOf({ record: { name, id, run } }, `${at}/${attempt}/done`);
  return { ...eventTopic(name).message({ v: 1, id, kind: 'step-done', eventId, payload }, { key: id }), replyTo };
}
