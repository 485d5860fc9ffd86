// Adds to a workflow's record what only its journal, its inbox or its code can say.
import { seconds } from '../../../core/base/options.js';
import { ignoreDamagedOrUnreadable, ignoreOutOfReach } from '../../../core/formats/damaged-data.js';
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import { describeErrorOrWait } from '../../operations/workflows/descriptions.js';
import { describeFailingStep } from '../../operations/workflows/failing-steps.js';
import { readStuckSteps } from '../../operations/workflows/forward-retry.js';
import { MARKS, summarizeStuckStep } from '../../operations/workflows/marks.js';
import { startMessageOf } from '../../operations/workflows/start-message.js';
import type { WorkflowOperations } from '../../operations/workflows/workflow-operations.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { hasOpenPause } from '../../../workflow/pauses/pauses.js';
import { acceptsMark, type StuckStep } from '../../../workflow/storage/runs/stuck-commands.js';
import { postRoute, type Route } from '../route.js';
import { previewText } from '../value-preview.js';
import { parseJsonValue } from './workflow-changes.js';
import type { RunFacts, RunRequests, WorkflowRow } from './workflow-views.js';

/** An outage can hold every item of a map. */
const MAX_STUCK_STEPS_SHOWN = 20;
const QUERY_TIMEOUT_MS = seconds(10);

export const NO_REQUESTS: RunRequests = { isPaused: false, hasPendingResume: false, cancellation: undefined };

export async function runFactsOf(operations: WorkflowOperations, record: WorkflowRecord): Promise<RunFacts> {
  const state = await operations.clientFor(record.name).stateOf(record);
  const requests = await readRequests(operations, record);
  return {
    state,
    ...(await failureOf(operations, record)),
    ...requests,
    isTypePaused: await operations.isTypePaused(record.name),
    queries: operations.queryNamesOf(record),
    startMessage: startMessageOf(record),
    stuck: await readStuckFacts(operations, record).catch(ignoreOutOfReach),
  };
}

export async function readRequests(operations: WorkflowOperations, record: WorkflowRecord): Promise<RunRequests> {
  if (hasEnded(record.status)) return NO_REQUESTS;
  const unread = (await operations.unreadRequestsOf(record).catch(ignoreDamagedOrUnreadable)) ?? [];
  const requests = { isPaused: hasOpenPause(unread), hasPendingResume: unread.some(({ kind }) => kind === 'resume') };
  if (unread.some(({ kind }) => kind === 'cancel')) return { ...requests, cancellation: 'unread' };
  const isCancelled = await operations.hasCancellation(record).catch(ignoreDamagedOrUnreadable);
  return { ...requests, cancellation: isCancelled ? 'read' : undefined };
}

async function readStuckFacts(
  operations: WorkflowOperations,
  { name, id, status }: WorkflowRecord,
): Promise<RunFacts['stuck']> {
  if (status !== 'stuck') return undefined;
  const client = operations.clientFor(name);
  const steps = await readStuckSteps(client, await client.history(name, id));
  return {
    steps: steps.slice(0, MAX_STUCK_STEPS_SHOWN).map((step) => ({
      ...summarizeStuckStep(step, operations.redactRuleFor(name)),
      marks: MARKS.filter((mark) => acceptsMark(step.kind, mark)),
    })),
    count: steps.length,
    marks: MARKS.filter((mark) => steps.some(({ kind }) => acceptsMark(kind, mark))),
    canResume: canResume(steps),
    forwardRetry: steps.find(({ forwardRetry }) => forwardRetry !== undefined)?.forwardRetry,
  };
}

/** No deploy answers the question about an unknown effect. */
export function canResume(steps: readonly StuckStep[]): boolean {
  return steps.length === 0 || steps.some(({ kind }) => kind !== 'unknown-effect');
}

/** A query runs the application's code, whose answer may contain a callback token. It is therefore treated as a change. */
export function queryRoute(operations: WorkflowOperations): Route {
  return postRoute('workflows/query', 'query workflow', async (request) => {
    const name = request.text('name');
    const id = request.text('id');
    const query = request.text('query');
    request.addLogFields({ query });
    const input = parseJsonValue(request, 'input');
    const answer = await operations.clientFor(name).query(name, id, query, input, { timeoutMs: QUERY_TIMEOUT_MS });
    return { answer: await request.createPreview('answer', answer ?? null) };
  });
}

export async function failureOf(
  operations: WorkflowOperations,
  record: WorkflowRecord,
): Promise<Pick<WorkflowRow, 'detail' | 'hasFailingStep'> | undefined> {
  const failure = await describeFailingStep(operations.clientFor(record.name), record);
  const detail = failure && describeErrorOrWait(record, failure);
  return detail
    ? { hasFailingStep: true, detail: previewText(detail, operations.redactRuleFor(record.name)) }
    : undefined;
}
