// The responses of the workflow routes. Ids stay whole, because links need them. Other text is redacted and bounded.
import type { Redact } from '../../../core/outcome/redaction.js';
import type { JournalError, WorkflowWait } from '../../../core/formats/workflow-journal.js';
import { renderStart } from '../../operations/render-value.js';
import { canRetry } from '../../operations/workflows/actions.js';
import { describeErrorOrWait } from '../../operations/workflows/descriptions.js';
import {
  MAX_CHILDREN_SHOWN,
  childrenToShow,
  needsOperator,
  type RelatedRuns,
} from '../../operations/workflows/related-runs.js';
import type { Span, SpanAttempt } from '../../operations/workflows/spans.js';
import { moveUserFramesFirst } from '../../operations/stack-trace.js';
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { containsNonJsonType, fromStoredValue } from '../../../workflow/define/plain-value.js';
import { waitsForSignal } from '../../../workflow/execution/command.js';
import type { WorkflowHistory } from '../../../workflow/client/workflow-handle.js';
import { withoutCommands } from '../command-wording.js';
import { previewText, renderValue, type ValuePreview } from '../value-preview.js';
import type { RouteRequest } from '../route.js';
import type { StuckStepSummary } from '../../operations/workflows/marks.js';
import type { Mark } from '../../../workflow/storage/runs/stuck-commands.js';
import type { StartMessage } from '../../operations/workflows/start-message.js';
import type { WorkflowPage } from '../../operations/workflows/workflow-operations.js';

/** Only the latest attempts of a step are sent. */
const MAX_ATTEMPTS_SHOWN = 50;
const MAX_LINE_LENGTH = 200;

export interface WorkflowRow extends Pick<WorkflowRecord, 'name' | 'id' | 'status' | 'createdMs' | 'endedMs'> {
  readonly detail: string | undefined;
  readonly canRetry: boolean;
  readonly hasFailingStep?: true | undefined;
}

export interface ListedWorkflow extends WorkflowRow, RunRequests, Pick<RunFacts, 'isTypePaused'> {}

export interface WorkflowList extends Omit<WorkflowPage, 'records'> {
  readonly rows: readonly ListedWorkflow[];
}

export interface RunRequests {
  /** Whether this workflow has a pause of its own, as opposed to one of its type. */
  readonly isPaused: boolean;
  readonly hasPendingResume: boolean;
  /** Of a workflow that has not ended. A timeout counts as a cancellation that the workflow has read. */
  readonly cancellation: 'unread' | 'read' | undefined;
}

export interface RunFacts extends RunRequests {
  /** A change sends it back, and is refused if the workflow has changed since. */
  readonly state: string;
  readonly isTypePaused: boolean;
  /** Suggestions for a query's name. */
  readonly queries: readonly string[];
  readonly startMessage: StartMessage | undefined;
  /** Absent unless the workflow is stuck. */
  readonly stuck?: StuckFacts | undefined;
}

export interface StuckFacts {
  /** The first steps that wait for an operator, each with the marks that it accepts. */
  readonly steps: readonly (StuckStepSummary & { readonly marks: readonly Mark[] })[];
  readonly count: number;
  /** The marks that any step accepts. */
  readonly marks: readonly Mark[];
  readonly canResume: boolean;
  /** Set if a retry would be accepted, and replace the waiting rollback. */
  readonly forwardRetry: StuckStepSummary['forwardRetry'];
}

interface ValuePreviews {
  readonly input: ValuePreview | undefined;
  readonly result: ValuePreview | undefined;
  readonly error: ValuePreview | undefined;
}

export interface WorkflowView
  extends WorkflowRow, RunFacts, ValuePreviews, Pick<WorkflowRecord, 'version' | 'run' | 'retries'> {
  readonly parent: WorkflowKey | undefined;
  /** `isSearchable` is false if the attribute was redacted or truncated, so that a search for it would find nothing. */
  readonly attributes: readonly { readonly name: string; readonly value: string; readonly isSearchable: boolean }[];
  /** Suggestions for a signal's name, the awaited ones first. */
  readonly signals: readonly string[];
  readonly sleeps: readonly SleepView[];
}

/** A sleep or a delayed start that an operator can wake. */
export interface SleepView {
  /** Absent for a delayed start. */
  readonly name: string | undefined;
  /** A wake sends it back, because a later sleep may have the same name. */
  readonly dueMs: number;
}

export interface RelatedView extends RelatedRuns {
  /** The children that are left out. The timeline has them all. */
  readonly moreChildren: number;
}

/** The inputs of the accepted starts that wait for the end of a run. */
export type WaitingStartsView = readonly ValuePreview[];

export interface SpanRow extends Omit<Span, 'input' | 'value' | 'error' | 'heartbeat' | 'attempts' | 'state'> {
  /** The row of an awaited child that is stuck or blocked has that status. */
  readonly state: Span['state'] | 'blocked';
  /** The start of the latest error, unless the span has succeeded since. */
  readonly error: string | undefined;
  readonly attemptCount: number;
  readonly attempts: readonly Omit<SpanAttempt, 'error'>[];
}

export interface TimelineView extends Pick<WorkflowRecord, 'run' | 'runStartedMs' | 'endedMs'> {
  readonly nowMs: number;
  readonly spans: readonly SpanRow[];
}

export interface SpanView extends ValuePreviews {
  readonly attempts: readonly (Omit<SpanAttempt, 'error'> & { number: number; error: string | undefined })[];
  readonly heartbeatMs: number | undefined;
  readonly progress: ValuePreview | undefined;
}

export function workflowRow(record: WorkflowRecord, redact: Redact | undefined): WorkflowRow {
  const { name, id, status, createdMs, endedMs } = record;
  const detail = describeErrorOrWait(record);
  return {
    name,
    id,
    status,
    createdMs,
    endedMs,
    canRetry: canRetry(status),
    detail: detail && previewText(withoutCommands(detail), redact),
  };
}

export async function workflowView(
  record: WorkflowRecord,
  declaredSignals: readonly string[] | undefined,
  request: RouteRequest,
  redact: Redact | undefined,
): Promise<Omit<WorkflowView, keyof RunFacts>> {
  const { version, run, retries, parent, waits } = record;
  const awaited = waits
    .filter((wait) => waitsForSignal(wait) && wait.limiter === undefined)
    .map(({ name }) => name)
    .filter((name) => declaredSignals?.includes(name) ?? previewText(name, redact) === name);
  return {
    ...workflowRow(record, redact),
    ...(await previewRecordValues(record, request)),
    version,
    run,
    retries,
    parent,
    attributes: redactAttributes(record, redact),
    signals: [...new Set([...awaited, ...(declaredSignals ?? [])])],
    sleeps: waits.flatMap((wait) => sleepView(wait, redact) ?? []),
  };
}

/** A name that is redacted or truncated could not be sent back. */
function sleepView(wait: WorkflowWait, redact: Redact | undefined): SleepView | undefined {
  const { command, name, untilMs: dueMs, isStartDelay, isScopeTimer } = wait;
  if (command !== 'sleep' || dueMs === undefined || isScopeTimer === true) return undefined;
  if (isStartDelay === true) return { name: undefined, dueMs };
  return previewText(name, redact) === name ? { name, dueMs } : undefined;
}

export function relatedView({ children, queue, ...others }: RelatedRuns, redact: Redact | undefined): RelatedView {
  return {
    children: children && childrenToShow(children),
    moreChildren: Math.max(0, (children?.length ?? 0) - MAX_CHILDREN_SHOWN),
    ...others,
    queue: queue && { ...queue, limit: previewText(queue.limit, redact) },
  };
}

export function timelineRows(
  spans: readonly Span[],
  { children = [] }: RelatedRuns,
  redact: Redact | undefined,
): SpanRow[] {
  const troubled = children.filter(needsOperator);
  return spans.map((span) => {
    const row = spanRow(span, redact);
    const child =
      span.endMs === undefined && troubled.find(({ name, id }) => name === span.name && id === span.childId);
    return child ? { ...row, state: child.status === 'stuck' ? 'stuck' : 'blocked' } : row;
  });
}

export function spanRow(span: Span, redact: Redact | undefined): SpanRow {
  const { kind, at, childId, state, startMs, endMs, dueMs } = span;
  const name = kind === 'child' ? span.name : previewText(span.name, redact, MAX_LINE_LENGTH);
  const attempts = span.attempts.slice(-MAX_ATTEMPTS_SHOWN).map(({ error: _error, ...attempt }) => attempt);
  const error = span.error && previewText(span.error.message, redact, MAX_LINE_LENGTH);
  return { kind, name, at, childId, state, error, startMs, endMs, dueMs, attempts, attemptCount: span.attempts.length };
}

export async function spanView(span: Span, request: RouteRequest, redact: Redact | undefined): Promise<SpanView> {
  const skipped = Math.max(0, span.attempts.length - MAX_ATTEMPTS_SHOWN);
  return {
    ...(await previewRecordValues({ ...span, result: span.value }, request)),
    attempts: span.attempts.slice(skipped).map(({ error, ...attempt }, index) => ({
      ...attempt,
      number: skipped + index + 1,
      error: error && previewText(error.message, redact),
    })),
    heartbeatMs: span.heartbeat?.atMs,
    progress: await previewStoredValue('progress', span.heartbeat?.progress, request),
  };
}

/** The stored form of bytes, maps and bigints hides secrets from the rules, so it is kept only if nothing matches. */
export async function historyPreview(
  history: WorkflowHistory,
  request: RouteRequest,
  redact: Redact | undefined,
): Promise<ValuePreview> {
  const decoded = redact === undefined ? history : decodeForPreview(history);
  const hasSecret = decoded !== history && (await renderStart(decoded, redact, 0)).redacted;
  return request.createPreview('history', hasSecret ? decoded : history);
}

/** Redacts them as an object, so that a rule for a payload's field also hides the attribute of that name. */
function redactAttributes({ attributes }: WorkflowRecord, redact: Redact | undefined): WorkflowView['attributes'] {
  const shown = JSON.parse(renderValue(attributes, redact).text) as string | Record<string, string>;
  return Object.entries(typeof shown === 'string' ? { [shown]: shown } : shown).map((entry) => {
    const [name = '', value = ''] = entry.map((text) => previewText(text));
    return { name, value, isSearchable: attributes[name] === value };
  });
}

async function previewRecordValues(
  { input, result, error }: Pick<WorkflowRecord, 'input' | 'result' | 'error'>,
  request: RouteRequest,
): Promise<ValuePreviews> {
  return {
    input: await previewStoredValue('input', input, request),
    result: await previewStoredValue('result', result, request),
    error:
      error &&
      (await request.createPreview('error', formatJournalError({ ...error, message: withoutCommands(error.message) }))),
  };
}

async function previewStoredValue(
  name: string,
  value: unknown,
  request: RouteRequest,
): Promise<ValuePreviews['input']> {
  return value === undefined ? undefined : request.createPreview(name, decodeForPreview(value));
}

/** A preview only reads the value, so plain JSON needs no copy. */
function decodeForPreview(stored: unknown): unknown {
  return containsNonJsonType(stored) ? fromStoredValue(stored) : stored;
}

function formatJournalError({ name, message, stack = '', cause }: JournalError): string {
  const text = moveUserFramesFirst(
    stack.includes(message) && stack !== '' ? stack : `${name}: ${message}\n${stack}`.trimEnd(),
  );
  return cause === undefined ? text : `${text}\nCaused by: ${formatJournalError(cause)}`;
}
