// The routes of the Dead letters view.
import { PulseworkError } from '../../../core/base/errors.js';
import { jobLogFields } from '../../operations/dead-letters/browsing/redrive-or-purge-jobs.js';
import type {
  RedriveOrPurgeJob,
  LetterDetail,
  LetterGroup,
  LetterRow,
  Page,
} from '../../operations/dead-letters/browsing/types.js';
import type { DashboardContext } from '../context.js';
import { deadLetterServiceOf, type DeadLetterService } from '../dead-letter-service.js';
import type { ValuePreview } from '../value-preview.js';
import { HttpError, postRoute, getRoute, type Route, type RouteRequest } from '../route.js';

const MAX_PAGE_SIZE = 50;
const MAX_SELECTED_IDS = 1_000;
const MAX_ID_LENGTH = 200;

export interface LettersResponse extends Page<LetterRow> {
  readonly group: LetterGroup | undefined;
}

export interface LetterResponse extends Omit<LetterDetail, 'stack'> {
  readonly stack: ValuePreview | undefined;
  readonly payload: ValuePreview;
  readonly traceUrl: string | undefined;
}

export function deadLetterRoutes(context: DashboardContext): Route[] {
  return [...readRoutes(context), ...changeRoutes(context)];
}

function readRoutes(context: DashboardContext): Route[] {
  return [
    getRoute('dead-letters/groups', (request) =>
      requireDeadLetterService(context).browser.listGroups(request.optionalText('handler'), ...pageRangeOf(request)),
    ),
    getRoute('dead-letters/letters', async (request): Promise<LettersResponse> => {
      const { browser } = requireDeadLetterService(context);
      const id = request.optionalText('id');
      const group = request.optionalText('group');
      const handler = request.optionalText('handler');
      const search = request.optionalText('search');
      const page = await browser.listLetters({ id, group, handler, search }, ...pageRangeOf(request));
      return { ...page, group: group === undefined ? undefined : browser.findGroup(group)?.group };
    }),
    getRoute('dead-letters/letter', async (request): Promise<LetterResponse> => {
      const opened = await requireDeadLetterService(context).browser.fetchLetter(request.text('id'));
      if (opened === undefined) {
        throw new HttpError(404, 'the letter was not found; it may have been redriven or purged');
      }
      const detail = await opened.detail();
      const preview = await request.createPreview('payload', opened.redactedPayload());
      return {
        ...detail,
        payload: {
          ...preview,
          redacted: detail.isRedacted,
          ...(preview.format !== 'base64' && { format: detail.isJson ? 'json' : 'text' }),
        },
        stack: detail.stack === undefined ? undefined : await request.createPreview('stack', detail.stack),
        traceUrl: detail.traceId && context.traceUrl?.replaceAll('{traceId}', detail.traceId),
      };
    }),
    getRoute('dead-letters/changes', () => deadLetterServiceOf(context)?.changes.list() ?? []),
    getRoute('dead-letters/change', (request) =>
      mapConflictErrors(() => requireDeadLetterService(context).changes.get(request.text('change'))),
    ),
  ];
}

function changeRoutes(context: DashboardContext): Route[] {
  type Step = (
    changes: DeadLetterService['changes'],
    request: RouteRequest,
  ) => RedriveOrPurgeJob | Promise<RedriveOrPurgeJob>;
  const step = (path: string, name: string, run: Step): Route =>
    postRoute(`dead-letters/${path}`, name, async (request) => {
      const result = await mapConflictErrors(() => run(requireDeadLetterService(context).changes, request));
      request.addLogFields(jobLogFields(result));
      return result;
    });
  return [
    step('prepare', 'count dead letters', (changes, request) => {
      const { action, payload } = request.params;
      if (action !== 'redrive' && action !== 'purge') throw new HttpError(400, '"action" must be "redrive" or "purge"');
      if (payload !== undefined && typeof payload !== 'string') throw new HttpError(400, '"payload" must be a string');
      const id = request.optionalText('id');
      const group = request.optionalText('group');
      const handler = request.optionalText('handler');
      const search = request.optionalText('search');
      const selection = { id, ids: parseSelectedIds(request), group, handler, search };
      request.addLogFields({ operation: action, letter: id, ids: selection.ids, group, handler, search });
      return changes.startDryRun({ action, payload, ...selection });
    }),
    step('confirm', 'redrive or purge dead letters', (changes, request) =>
      context.outsideRequest(() =>
        changes.confirm(request.text('change'), {
          ratePerSecond: request.optionalNumber('ratePerSecond'),
          maxDeliveries: request.optionalNumber('maxDeliveries'),
          allowReordering: request.params['allowReordering'] === true,
        }),
      ),
    ),
    step('cancel', 'cancel a redrive or purge', (changes, request) => changes.cancel(request.text('change'))),
  ];
}

function parseSelectedIds({ params: { ids } }: RouteRequest): readonly string[] | undefined {
  const isId = (id: unknown): id is string => typeof id === 'string' && id.length <= MAX_ID_LENGTH;
  if (ids === undefined || (Array.isArray(ids) && ids.length <= MAX_SELECTED_IDS && ids.every(isId))) return ids;
  throw new HttpError(400, `"ids" must be an array of at most ${MAX_SELECTED_IDS} dead letter ids`);
}

function requireDeadLetterService(context: DashboardContext): DeadLetterService {
  const service = deadLetterServiceOf(context);
  if (service !== undefined) return service;
  throw new HttpError(
    501,
    `the ${context.transport.name} transport cannot browse dead letters; run "pulsework dashboard" against the cluster, or use wire() from pulsework/wire in this worker`,
  );
}

function pageRangeOf(request: RouteRequest): [offset: number, limit: number] {
  const offset = request.optionalNumber('offset') ?? 0;
  const limit = request.optionalNumber('limit') ?? MAX_PAGE_SIZE;
  if ([offset, limit].every((value) => Number.isSafeInteger(value) && value >= 0)) {
    return [offset, Math.min(limit, MAX_PAGE_SIZE)];
  }
  throw new HttpError(400, '"offset" and "limit" must be non-negative integers');
}

async function mapConflictErrors<T>(call: () => T | Promise<T>): Promise<T> {
  try {
    return await call();
  } catch (error) {
    throw error instanceof PulseworkError && error.code === 'ILLEGAL_STATE' ? new HttpError(409, error.message) : error;
  }
}
