// Stores errors from user code with their own fields and causes, and rebuilds them for the workflow method.
import { isError } from '../../core/base/errors.js';
import { isTakenChildIdText, stepFailureText, takenChildIdText } from '../../core/base/released-texts.js';
import { tryRead } from '../../core/base/try-read.js';
import { truncateErrorText } from '../../core/outcome/failure-report.js';
import { redactBytes, redactText, type Redact } from '../../core/outcome/redaction.js';
import { toRedactedJournalError, type JournalError } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { toStoredValue, fromStoredValue, mapStoredBytes } from './plain-value.js';
import { isBasicAuth, toStorableErrorField } from './stored-headers.js';
import { WorkflowError, describeKey } from './workflow-errors.js';

const MAX_CUSTOM_FIELDS_BYTES = 8 * 1024;
/** The sizes of ObjectIds, UUIDs and common digests. */
const BINARY_ID_BYTES: readonly number[] = [12, 16, 20, 32];
const LATIN1_TEXT = /^[\t\n\r -~\xc0-\xff]*$/;
const MAX_CAUSE_DEPTH = 3;
const STANDARD_FIELDS: readonly string[] = ['name', 'message', 'stack'];

/** Redacts and truncates every string. Omits request headers, and fields that cannot be stored or do not fit. */
export function toJournalError(error: Error, redact?: Redact, causes = MAX_CAUSE_DEPTH): JournalError {
  const recorded = toRedactedJournalError(error, redact);
  const fields = error instanceof WorkflowError ? [] : storableCustomFieldsOf(error, redact);
  const own = fields.filter(([name]) => !Object.hasOwn(recorded, name));
  const cause = tryRead(() => error.cause);
  return {
    ...recorded,
    ...(own.length > 0 && { fields: Object.fromEntries(own) }),
    ...(causes > 0 && isError(cause) && { cause: toJournalError(cause, redact, causes - 1) }),
  };
}

/** Rebuilds a recorded error, so that the first run and every replay see the same error. */
export function fromJournalError({ name, message, code, stack, fields, cause }: JournalError): Error {
  const error = new Error(message, cause ? { cause: fromJournalError(cause) } : {});
  const define = (field: string, value: unknown, enumerable: boolean): void => {
    if (value !== undefined) {
      Object.defineProperty(error, field, { value, enumerable, configurable: true, writable: true });
    }
  };
  for (const [field, value] of Object.entries(fields ?? {})) define(field, fromStoredValue(value), true);
  for (const [field, value] of Object.entries({ name, stack: stack ?? `${name}: ${message}`, code })) {
    define(field, value, false);
  }
  return error;
}

export function stepFailedError(step: string, error: JournalError): WorkflowError {
  const item = error.item === undefined ? '' : ` (${error.item})`;
  const message = stepFailureText(step, `${error.message}${item}`);
  return new WorkflowError('WORKFLOW_STEP_FAILED', message, { step, cause: fromJournalError(error) });
}

export function childFailedError(child: string, error: JournalError): WorkflowError {
  const message = `child ${JSON.stringify(child)} did not complete: ${error.message}`;
  return new WorkflowError('WORKFLOW_FAILED', message, { step: child, cause: fromJournalError(error) });
}

export function describeTakenChildId(key: WorkflowKey): string {
  return takenChildIdText(describeKey(key));
}

/** Only the text identifies this rejection in a journal, because other failures of a child have the same code. */
export function isChildIdTaken({ code, message }: JournalError): boolean {
  return code === 'WORKFLOW_FAILED' && isTakenChildIdText(message);
}

function storableCustomFieldsOf(error: Error, redact: Redact | undefined): (readonly [string, unknown])[] {
  const shown = (_name: string, part: unknown): unknown =>
    typeof part === 'string'
      ? truncateErrorText(redactText(part, redact))
      : mapStoredBytes(part, (bytes) => (isBinaryId(bytes) ? bytes : redactBytes(bytes, redact)));
  let bytesLeft = MAX_CUSTOM_FIELDS_BYTES;
  return (tryRead(() => Object.keys(error)) ?? []).flatMap((name) => {
    if (STANDARD_FIELDS.includes(name) || isBasicAuth(error, name)) return [];
    const json = tryRead(() => JSON.stringify(storedFieldOf(error, name), shown));
    if (json === undefined) return [];
    // A pattern may need the name of a field to match, as /"pin":\d+/ does.
    const labelled = `${JSON.stringify(name)}:${json}`;
    if (redactText(labelled, redact) !== labelled) return [];
    const bytes = Buffer.byteLength(name + json);
    if (bytes > bytesLeft) return [];
    bytesLeft -= bytes;
    return [[name, JSON.parse(json)] as const];
  });
}

function storedFieldOf(error: Error, name: string): unknown {
  const copy = fromStoredValue(toStoredValue(Reflect.get(error, name), name));
  return toStoredValue(toStorableErrorField(name, copy), name);
}

/** Workflow code reads such an id, and a broad pattern would match some of them by chance. */
function isBinaryId(bytes: Buffer): boolean {
  if (!BINARY_ID_BYTES.includes(bytes.length) || LATIN1_TEXT.test(bytes.toString('latin1'))) return false;
  const text = bytes.toString();
  return text.includes('\ufffd') && !/[\p{L}\w.@=:+ -]{8}/u.test(text);
}
