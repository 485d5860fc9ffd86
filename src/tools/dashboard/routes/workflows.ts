// The routes for workflows and schedules. Reads need only the store.
import { PulseworkError, type ErrorCode } from '../../../core/base/errors.js';
import type { Redact } from '../../../core/outcome/redaction.js';
import { requireRecordOrOutline, requireWorkflowRecord } from '../../operations/workflows/actions.js';
import { BULK_ACTIONS } from '../../operations/workflows/bulk-actions.js';
import { selectWorkflowsToMark } from '../../operations/workflows/bulk-marks.js';
import { MARKS } from '../../operations/workflows/marks.js';
import { countByStatus } from '../../operations/workflows/match-counts.js';
import { findRelatedRuns, type RelatedRuns } from '../../operations/workflows/related-runs.js';
import { describeCompensated, describeRerun } from '../../operations/workflows/rerun-warnings.js';
import { buildWorkflowSpans, type Span } from '../../operations/workflows/spans.js';
import { WorkflowOperations } from '../../operations/workflows/workflow-operations.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import type { ExtendedHandle } from '../../../workflow/client/workflow-handle.js';
import { withControlNames } from '../command-wording.js';
import type { DashboardContext } from '../context.js';
import { maskingOf, type Masking } from '../masking.js';
import { previewText } from '../value-preview.js';
import { HttpError, getRoute, type Route, type RouteRequest } from '../route.js';
import { ReadCache } from '../read-cache.js';
import {
  parseForce,
  parseForkPoint,
  parseRerunChoice,
  parseStepChoice,
  readTypePause,
  workflowChangeRoutes,
} from './workflow-changes.js';
import {
  historyPreview,
  relatedView,
  spanView,
  timelineRows,
  workflowView,
  type TimelineView,
  type WaitingStartsView,
} from './workflow-views.js';
import { traceIdOf } from '../../operations/trace-id.js';
import { previewBulkAction } from './bulk-preview.js';
import { queryRoute, runFactsOf } from './run-facts.js';
import { scheduleRoutes } from './schedules.js';
import { listWorkflowRows } from './workflow-list.js';
import { parseWorkflowSearch } from './workflow-search.js';

const STATUS_BY_CODE: Partial<Record<ErrorCode, number>> = {
  WORKFLOW_VALUE_INVALID: 400,
  WORKFLOW_NOT_FOUND: 404,
  ILLEGAL_STATE: 409,
  WORKFLOW_IRREVERSIBLE: 409,
};

class MaskedWorkflowOperations extends WorkflowOperations {
  readonly #masking: Masking;

  constructor(context: DashboardContext) {
    super(context.runtime);
    this.#masking = maskingOf(context);
  }

  override redactRuleFor(): Redact | undefined {
    return this.#masking.rule;
  }
}

/** For `context.getOrCreateService`. */
export function workflowOperations(context: DashboardContext): WorkflowOperations {
  return new MaskedWorkflowOperations(context);
}

export function workflowRoutes(context: DashboardContext): Route[] {
  const operations = context.getOrCreateService(workflowOperations);
  const reads = new ReadCache(context.clock);
  context.onChange(() => reads.clear());
  context.onClose(() => reads.clear());
  const serve = async ({ loggedActionName, handle }: Route, request: RouteRequest): Promise<unknown> => {
    const name = request.optionalText('name') ?? '';
    try {
      if (loggedActionName !== undefined) {
        request.addLogFields({ workflow: name || undefined, id: request.optionalText('id') });
      }
      checkStoreIsOpen(operations, context);
      return (await handle(request)) ?? {};
    } catch (error) {
      if (!(error instanceof PulseworkError)) throw error;
      const status = STATUS_BY_CODE[error.code];
      throw status === undefined ? error : new HttpError(status, withControlNames(error.message));
    } finally {
      if (context.signal.aborted) reads.clear();
    }
  };
  return [
    ...readRoutes(operations, reads, context),
    ...repairRoutes(operations, context),
    ...workflowChangeRoutes(operations),
    queryRoute(operations),
    ...scheduleRoutes(operations, reads, context.clock),
  ].map((route) => ({ ...route, handle: (request) => serve(route, request) }));
}

/** `pulsework dashboard` opens the store in the background. An empty list would be misleading until then. */
function checkStoreIsOpen({ workflowNames }: WorkflowOperations, { config }: DashboardContext): void {
  if (config?.workflows === undefined || workflowNames.length > 0) return;
  throw new HttpError(
    503,
    config.workflows.store.name === 'memory'
      ? "the workflow store is in the worker's memory; add the dashboard() plugin to the worker to see it"
      : 'the workflow store is not open; see the log for the cause',
  );
}

function readRoutes(operations: WorkflowOperations, reads: ReadCache, { clock }: DashboardContext): Route[] {
  const spansOf = async (request: RouteRequest): Promise<WorkflowRecord & { readonly spans: readonly Span[] }> => {
    const handle = workflowHandleOf(operations, request);
    const { name, id, seed, status } = await requireWorkflowRecord(handle);
    return reads.get(['spans', name, id, seed, status], async () => {
      const history = await handle.history();
      return { ...history.record, spans: buildWorkflowSpans(history) };
    });
  };
  const relatedRunsOf = (record: WorkflowRecord, spans: readonly Span[]): Promise<RelatedRuns> => {
    const { name, id, seed, status } = record;
    return reads.get(['related', name, id, seed, status], () => findRelatedRuns(operations, record, spans));
  };
  return [
    getRoute('workflows/names', () => ({ names: operations.workflowNames })),
    getRoute('workflows', (request) => {
      const search = parseWorkflowSearch(request);
      return reads.get(['search', search], () => listWorkflowRows(operations, search));
    }),
    getRoute('workflows/counts', (request) => {
      const filter = { ...parseWorkflowSearch(request), after: undefined };
      return reads.get(['counts', filter], () => countByStatus(operations, filter));
    }),
    getRoute('workflows/selection', (request) => {
      const action = BULK_ACTIONS.find((each) => each === request.text('action'));
      if (action === undefined) throw new HttpError(400, '"action" must be "resume", "retry", "cancel" or "retry-now"');
      const choice = action === 'retry' ? parseRerunChoice(request) : undefined;
      return previewBulkAction(operations, action, { ...parseWorkflowSearch(request), choice });
    }),
    getRoute('workflows/export', async (request) => {
      const history = await workflowHandleOf(operations, request).history();
      return historyPreview(history, request, operations.redactRuleFor(history.record.name));
    }),
    getRoute('workflows/show', async (request) => {
      const name = request.text('name');
      const record = await requireRecordOrOutline(operations.clientFor(name), { name, id: request.text('id') });
      const view = await workflowView(
        record,
        operations.signalNamesOf(record),
        request,
        operations.redactRuleFor(name),
      );
      const { id, seed, status } = record;
      return { ...view, ...(await reads.get(['facts', name, id, seed, status], () => runFactsOf(operations, record))) };
    }),
    getRoute('workflows/timeline', async (request): Promise<TimelineView> => {
      const { spans, ...record } = await spansOf(request);
      const { name, run, runStartedMs, endedMs } = record;
      const redact = operations.redactRuleFor(name);
      // The timeline of a delayed run begins with its delay.
      const startMs = Math.min(runStartedMs, spans[0]?.startMs ?? Infinity);
      return {
        run,
        runStartedMs: startMs,
        endedMs,
        nowMs: clock.now(),
        spans: timelineRows(spans, await relatedRunsOf(record, spans), redact),
      };
    }),
    getRoute('workflows/related', async (request) => {
      const { spans, ...record } = await spansOf(request);
      return relatedView(await relatedRunsOf(record, spans), operations.redactRuleFor(record.name));
    }),
    getRoute('workflows/span', async (request) => {
      const { name, run, spans } = await spansOf(request);
      const span = run === request.optionalNumber('run') ? spans[Number(request.text('index'))] : undefined;
      if (span === undefined) throw new HttpError(404, 'this step is not part of the current run');
      return spanView(span, request, operations.redactRuleFor(name));
    }),
  ];
}

function repairRoutes(operations: WorkflowOperations, { traceUrl }: DashboardContext): Route[] {
  return [
    getRoute('workflows/type', ({ text }) => readTypePause(operations, text('name'))),
    ...MARKS.map((mark) =>
      getRoute(`workflows/mark-${mark}-selection`, (request) =>
        selectWorkflowsToMark(operations, { mark, step: parseStepChoice(request) }, parseWorkflowSearch(request)),
      ),
    ),
    getRoute('workflows/trace', async ({ text }) => {
      const { context } = await requireRecordOrOutline(operations.clientFor(text('name')), {
        name: text('name'),
        id: text('id'),
      });
      const traceId = traceIdOf(context);
      return { traceId, url: traceId && traceUrl?.replaceAll('{traceId}', traceId) };
    }),
    getRoute('workflows/waiting-starts', async (request): Promise<WaitingStartsView> => {
      const name = request.text('name');
      const id = request.text('id');
      const client = operations.clientFor(name);
      const starts = await client.waitingStartsOf(await requireRecordOrOutline(client, { name, id }));
      return Promise.all(starts.map(({ input }, i) => request.createPreview(`input-${i}`, input ?? null)));
    }),
    getRoute('workflows/repeats', async (request) => {
      const record = await requireWorkflowRecord(workflowHandleOf(operations, request));
      const kind = request.optionalText('action') === 'retry' ? 'retry' : 'fork';
      const client = operations.clientFor(record.name);
      const rerun = { kind, ...parseForkPoint(request), ...parseForce(request) } as const;
      const { text, newKeys, compensated } = await describeRerun(client, record, rerun);
      const redact = operations.redactRuleFor(record.name);
      const restart = describeCompensated(rerun, compensated);
      return {
        restart: restart && previewText(restart, redact),
        warning: text && previewText(withControlNames(text), redact),
        newKeys: newKeys && previewText(newKeys, redact),
      };
    }),
  ];
}

function workflowHandleOf(operations: WorkflowOperations, request: RouteRequest): ExtendedHandle {
  const name = request.text('name');
  return operations.clientFor(name).handle(name, request.text('id'));
}
