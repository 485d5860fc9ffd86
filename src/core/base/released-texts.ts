// The strings that released workers and tools match. Most are stored or sent, so one release writes them and another reads
// them. Rewording one changes what happens to stored runs and dead letters, and `released-texts.test.ts` fails.

const HISTORY_MISMATCH_PREFIX = 'the history has ';

/** @param difference such as `step "charge", but the code requested step "refund"` */
export function historyMismatchText(difference: string): string {
  return HISTORY_MISMATCH_PREFIX + difference;
}

/** Whether the code took another path than the history. Recovery by a patch is tried only then. */
export function isHistoryMismatchText(text: string): boolean {
  return text.startsWith(HISTORY_MISMATCH_PREFIX);
}

const OLDER_WORKERS_CANNOT_RUN = 'which older Pulsework workers cannot run';
const NEWER_JOURNAL = 'a newer version of Pulsework wrote this history; upgrade this worker';
const NEWER_JOURNAL_PATTERN = new RegExp(
  `${OLDER_WORKERS_CANNOT_RUN}|${NEWER_JOURNAL}(?:, which reads format (\\d+))?$`,
);

/** Version 0.0.0 quotes this name in the error with which it blocks a newer journal. */
export function formatMarkerName(format: number): string {
  return `journal format ${format}, ${OLDER_WORKERS_CANNOT_RUN}`;
}

/** @param readableFormat the newest journal format of the worker that blocks the run */
export function newerJournalText(readableFormat: number): string {
  return `${NEWER_JOURNAL}, which reads format ${readableFormat}`;
}

/** Whether a worker that cannot read `format` has blocked a run for its journal format. The first releases name no format. */
export function isNewerJournalText(text: string, format: number): boolean {
  const match = NEWER_JOURNAL_PATTERN.exec(text);
  return match !== null && Number(match[1] ?? 0) < format;
}

/** @param child the quoted name and id */
export function takenChildIdText(child: string): string {
  return `workflow ${child} already exists and was not started by this parent; use a different child id`;
}

/** The id may be redacted. If the id of a grandchild was taken, the text begins with "child". */
export function isTakenChildIdText(text: string): boolean {
  return /^workflow .* already exists/.test(text);
}

/** A retry finds the step that failed a run by writing this text again, and searching the run's stored error for it. */
export function stepFailureText(step: string, reason: string): string {
  return `step ${JSON.stringify(step)} failed permanently: ${reason}`;
}

const WORKERS_CRASHED = "workers in a row crashed or froze while they ran the workflow's code";

export function crashBlockText(workerDeaths: number): string {
  return `${workerDeaths} ${WORKERS_CRASHED}; look for an endless loop outside its steps, deploy corrected code, and resume the workflow`;
}

export function isCrashBlockText(text: string): boolean {
  return text.includes(WORKERS_CRASHED);
}

const TOO_LARGE = 'is too large for the memory of this process';

export function historyTooLargeText(mebibytes: number): string {
  return `the workflow's history of ${mebibytes} MiB ${TOO_LARGE}; raise --max-old-space-size, or terminate the workflow`;
}

export function isHistoryTooLargeText(text: string): boolean {
  return text.includes(TOO_LARGE);
}

/** The stored answer to an update whose handler was still running at the end of the run. */
export const UNFINISHED_UPDATE_TEXT = 'the run ended before the update handler finished';

export function isUnfinishedUpdateText(text: string): boolean {
  return text === UNFINISHED_UPDATE_TEXT;
}

/** The reason of an encrypted dead letter. Properties are not encrypted, and the real reason may quote the payload. */
export const ENCRYPTED_REASON_PLACEHOLDER = 'withheld because the message is encrypted; see the worker log';

export function isEncryptedReasonPlaceholder(reason: string | undefined): boolean {
  return reason === ENCRYPTED_REASON_PLACEHOLDER;
}

const UNREADABLE_LETTER_PREFIX = 'the letter cannot be read';

/** An export stores this text, and an import rejects the line. */
export function unreadableLetterText(cause: string): string {
  return `${UNREADABLE_LETTER_PREFIX}: ${cause}`;
}

export function isUnreadableLetterText(text: string): boolean {
  return text.startsWith(UNREADABLE_LETTER_PREFIX);
}

/** The fingerprint of an error whose stack shows no frame of the application. */
export function messageFingerprint(errorName: string, message: string): string {
  return `${errorName}: ${message}`;
}

export function isMessageFingerprint(text: string, errorName: string): boolean {
  return text.startsWith(messageFingerprint(errorName, ''));
}

export function frameFingerprint(errorName: string, frame: string): string {
  return `${errorName} at ${frame}`;
}

export function isFrameFingerprint(text: string): boolean {
  return /^\S+ at \S/.test(text);
}

/** Replaces each match of a `redact` pattern. */
export const REDACTED_TEXT = '[redacted]';

export function hasRedactedText(text: string): boolean {
  return text.includes(REDACTED_TEXT);
}

/** Ends a string that was truncated, such as the stack of a dead letter. */
export const CUT_MARK = ' [cut]';

export function hasCutMark(text: string): boolean {
  return text.endsWith(CUT_MARK);
}

const PER_TYPE_SCOPE_SUFFIX = ', per event type';

/** The idempotency scope in a worker's status, if each event type has its own keys. A rehearsal compares it. */
export function perTypeScopeText(scope: string): string {
  return scope + PER_TYPE_SCOPE_SUFFIX;
}

export function isPerTypeScopeText(text: string): boolean {
  return text.endsWith(PER_TYPE_SCOPE_SUFFIX);
}

export function withoutPerTypeSuffix(text: string): string {
  return text.replace(PER_TYPE_SCOPE_SUFFIX, '');
}
