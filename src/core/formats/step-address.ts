// The JSON format of remote step addresses and replies. Any service can read and write it.
import { PulseworkError, describeValue, toError } from '../base/errors.js';
import { isDurationMs } from '../base/options.js';
import { fullTopicName } from '../message/topic-name.js';
import type { JournalError } from './workflow-journal.js';

/** The message property that holds a remote step's `StepAddress` as JSON. */
export const STEP_ADDRESS_PROPERTY = 'pulsework-workflow-step';

/** Identifies a remote step and its reply topic. */
export interface StepAddress {
  readonly v: 1;
  /** Full name of the workflow's event topic. */
  readonly replyTo: string;
  /** The workflow name. */
  readonly name: string;
  readonly id: string;
  /** Identifies the run. It need not be the run number. */
  readonly run: number;
  readonly at: number;
  readonly step: string;
  readonly attempt: number;
  readonly idempotencyKey: string;
  /** How long the request is valid, counted from its publish time. @default never */
  readonly expiresAfterMs?: number | undefined;
  /** The handler should send a receipt before it begins. */
  readonly wantsReceipt?: true | undefined;
}

/** The payload of a `step-done` event. The step succeeded unless `error` is set. */
export interface StepDonePayload {
  readonly run: number;
  readonly at: number;
  readonly attempt: number;
  readonly value?: unknown;
  readonly error?: JournalError | undefined;
  /** `false` disables retries; a number is a delay in milliseconds. @default true, which uses the step's policy */
  readonly retry?: boolean | number | undefined;
  /**
   * Marks the failure of a handler that may not be the one that replies. A step with a timeout ignores it. So does a step
   * with another idempotency key, because a delayed failure may outlive its workflow id.
   */
  readonly onlyFor?: string | undefined;
  /** The handler did not run, because the request had expired. A step that still waits sends it again. */
  readonly isExpired?: boolean | undefined;
  /** The request became a dead letter, so its effect is unknown. The reader derives this from the event's id. */
  readonly isAbandoned?: boolean | undefined;
  /** With `isAbandoned`: the handler returned `poison()` or could not decode the request, so it had no effect. */
  readonly isRefusal?: boolean | undefined;
  /** The handler met a value that would have changed on its way, so the run waits for a correction. */
  readonly hasRefusedValue?: boolean | undefined;
  /** The integers of the reply that JSON parsing has rounded. Its reader sets this. */
  readonly roundedIntegers?: readonly number[] | undefined;
  /** Marks a receipt: the handler is about to run, and its reply follows. */
  readonly hasBegun?: boolean | undefined;
}

export function isStepDonePayload(value: unknown): value is StepDonePayload {
  const { run, at, attempt, error, retry } = (value ?? {}) as Readonly<Record<string, unknown>>;
  if (typeof run !== 'number' || typeof at !== 'number' || typeof attempt !== 'number') return false;
  if (error !== undefined && !isJournalError(error)) return false;
  return retry === undefined || typeof retry === 'boolean' || isDurationMs(retry);
}

export function isJournalError(value: unknown): value is JournalError {
  const { name, message } = (value ?? {}) as Readonly<Record<string, unknown>>;
  return typeof name === 'string' && typeof message === 'string';
}

/** @throws PulseworkError WORKFLOW_VALUE_INVALID if `text` is not a valid step address */
export function parseStepAddress(text: string): StepAddress {
  try {
    const address = JSON.parse(text) as Readonly<Partial<Record<keyof StepAddress, unknown>>>;
    const { v, replyTo, id, name, step, idempotencyKey } = address;
    if (v === 1 && typeof replyTo === 'string' && typeof id === 'string' && isStepDonePayload(address)) {
      fullTopicName(replyTo);
      // An address that a user's test has written may omit these, or use numbers. Turning an object into text can throw.
      for (const [field, value] of Object.entries({ name, step, idempotencyKey })) {
        if (typeof (value ?? '') === 'object') throw new TypeError(`"${field}" must be a string`);
      }
      return address as unknown as StepAddress;
    }
    throw new TypeError(`expected "v": 1 and all required fields; "v" is ${describeValue(v)}`);
  } catch (error) {
    const rule = `the property ${STEP_ADDRESS_PROPERTY} is not a valid workflow step address: ${toError(error).message}`;
    throw new PulseworkError('WORKFLOW_VALUE_INVALID', rule);
  }
}
