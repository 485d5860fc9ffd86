// A history stores a whole input, signal or reply, including an integer that JSON parsing has rounded. The workflow's code receives
// only the output of its schema, so such a value is accepted if the schema ignores the integer.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import {
  findRoundedIntegerError,
  hideNumbers,
  revealRoundedIntegers,
  withUnreportedReads,
} from '../../core/message/rounded-integers.js';
import type { StepDonePayload } from '../../core/formats/step-address.js';
import { fromStoredValue, toStoredValue } from '../define/plain-value.js';
import type { DeclaredWorkflow } from '../define/runnable-workflow.js';
import { signalOfStartEvent, type EventMessage } from '../events/event-message.js';
import { takesSignal } from '../intake/event-validation.js';

/** Like `toStoredValue`. @throws the error of a rounded integer that `schema` would pass on */
export async function toStoredTriggerValue(
  value: unknown,
  schema: StandardSchemaV1 | undefined,
  what: string,
): Promise<unknown> {
  try {
    return withUnreportedReads(() => toStoredValue(value, what));
  } catch (error) {
    if (findRoundedIntegerError(error) === undefined) throw error;
  }
  const rounded = new Set<number>();
  const stored = toStoredValue(revealRoundedIntegers(value, rounded), what);
  const error = await findReadOfRounded(stored, schema, rounded);
  if (error !== undefined) throw error;
  return stored;
}

/**
 * Returns an event of another producer in a form that can be stored, or the error of a rounded integer that the workflow
 * would receive as its input or as a signal.
 * @param versions newest first
 */
export async function acceptRoundedEvent(
  given: EventMessage,
  versions: readonly DeclaredWorkflow[],
): Promise<EventMessage | Error> {
  const rounded = new Set<number>();
  const event = revealRoundedIntegers(given, rounded);
  // Only the run knows the schema of a step's result.
  if (event.kind === 'step-done') {
    return { ...event, payload: { ...(event.payload as StepDonePayload), roundedIntegers: [...rounded] } };
  }
  const signal = event.kind === 'start' ? signalOfStartEvent(event) : event;
  const reads: Promise<Error | undefined>[] = [];
  if (event.kind === 'start') {
    const started = versions.find(({ options }) => options.version === event.version) ?? versions[0];
    reads.push(findReadOfRounded(event.input, started?.options.input, rounded));
  }
  if (signal?.kind === 'signal') {
    const { name = '', payload } = signal;
    for (const { options } of versions.filter((each) => takesSignal(each, name))) {
      reads.push(findReadOfRounded(payload, options.signals?.[name], rounded));
    }
  }
  return (await Promise.all(reads)).find((error) => error !== undefined) ?? event;
}

/** Returns the error of a rounded integer that the code would receive as the result of a remote step. */
export async function findRoundedResult(
  { value, roundedIntegers }: StepDonePayload,
  schema: StandardSchemaV1 | undefined,
): Promise<Error | undefined> {
  return Array.isArray(roundedIntegers) ? findReadOfRounded(value, schema, new Set(roundedIntegers)) : undefined;
}

async function findReadOfRounded(
  stored: unknown,
  schema: StandardSchemaV1 | undefined,
  rounded: ReadonlySet<number>,
): Promise<Error | undefined> {
  try {
    const value = fromStoredValue(stored);
    hideNumbers(value, rounded);
    const result = (await schema?.['~standard'].validate(value)) ?? { value };
    // This reads every field of the output.
    if (result.issues === undefined) toStoredValue(result.value, 'the output of the schema');
    return undefined;
  } catch (error) {
    // The validation of the event reports any other problem.
    return findRoundedIntegerError(error);
  }
}
