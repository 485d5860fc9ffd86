// The routes that change workflows, one at a time or in bulk.
import { toError } from '../../../core/base/errors.js';
import {
  parseWorkflowValue,
  requestAction,
  type WorkflowAction,
  type WorkflowTarget,
} from '../../operations/workflows/actions.js';
import { BULK_ACTIONS, performBulkAction, type BulkResult } from '../../operations/workflows/bulk-actions.js';
import { markWorkflows } from '../../operations/workflows/bulk-marks.js';
import { MARKS, type MarkRequest } from '../../operations/workflows/marks.js';
import type { WorkflowOperations } from '../../operations/workflows/workflow-operations.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { wrongStateError } from '../../../workflow/define/workflow-errors.js';
import type { RerunChoice } from '../../../workflow/rerun/rerun-request.js';
import { isStringMap } from '../../../workflow/events/event-message.js';
import { createParameterReaders, type ParameterReaders } from '../http/parameters.js';
import { HttpError, postRoute, type Route, type RouteRequest } from '../route.js';
import { requireShownState } from '../shown-state.js';
import { parseWorkflowSearch } from './workflow-search.js';

export interface TypePause {
  readonly isPaused: boolean;
  /** A change sends it back. */
  readonly state: string;
}

/** Keeps a request short and its log line readable. The browser sends a larger selection in parts. */
const MAX_WORKFLOWS_PER_REQUEST = 100;

/** The type requires a route for every action. */
const ACTION_PARSER_BY_KIND: Readonly<Record<WorkflowAction['kind'], (request: RouteRequest) => WorkflowAction>> = {
  start: (request) => ({
    kind: 'start',
    input: parseJsonValue(request, 'input'),
    attributes: parseAttributes(request),
  }),
  signal: (request) => {
    const signal = request.text('signal');
    request.addLogFields({ signal });
    return { kind: 'signal', signal, eventId: parseEventId(request), payload: parseJsonValue(request, 'payload') };
  },
  retry: (request) => ({ kind: 'retry', ...parseRerunChoice(request), ...parseForce(request) }),
  fork: (request) => {
    const id = request.text('forkId');
    request.addLogFields({ forkId: id });
    return { kind: 'fork', id, ...parseForkPoint(request), ...parseForce(request) };
  },
  'mark-done': (request) => ({ kind: 'mark-done', step: parseStepChoice(request) }),
  'mark-failed': (request) => ({ kind: 'mark-failed', step: parseStepChoice(request) }),
  cancel: (request) => ({ kind: 'cancel', ...parseForce(request) }),
  pause: () => ({ kind: 'pause' }),
  unpause: () => ({ kind: 'unpause' }),
  resume: () => ({ kind: 'resume' }),
  'retry-now': () => ({ kind: 'retry-now' }),
  wake: parseWake,
  terminate: (request) => {
    const children = isChecked(request, 'children');
    if (children) request.addLogFields({ children });
    return { kind: 'terminate', children };
  },
  delete: () => ({ kind: 'delete' }),
};

export function workflowChangeRoutes(operations: WorkflowOperations): Route[] {
  const single = Object.entries(ACTION_PARSER_BY_KIND).map(([kind, actionOf]) =>
    postRoute(`workflows/${kind}`, `${kind} workflow`, async (request) => {
      const target = parseTarget(request);
      return { action: (await requestAction(operations.clientFor(target.name), target, actionOf(request))).outcome };
    }),
  );
  const bulk = BULK_ACTIONS.map((action) =>
    postRoute(`workflows/${action}-all`, `${action} workflows`, async (request) => {
      const targets = parseTargets(request, parseTarget);
      const choice = action === 'retry' ? parseRerunChoice(request) : {};
      const chosen = targets.map((each) => ({ ...each, ...choice }));
      return changeMatches(operations, request, chosen, (matches, onProgress) =>
        performBulkAction(operations, action, matches, onProgress),
      );
    }),
  );
  const marks = MARKS.map((mark) =>
    postRoute(`workflows/mark-${mark}-all`, `mark-${mark} workflows`, (request) => {
      const step = parseStepChoice(request);
      const targets = parseTargets(request, (each) => ({
        ...parseTarget(each),
        state: each.text('state'),
      }));
      return changeMatches(operations, request, targets, (matches, onProgress) =>
        markWorkflows(operations, { mark, step }, matches, onProgress),
      );
    }),
  );
  const types = (['pause', 'resume'] as const).map((verb) =>
    postRoute(`workflows/${verb}-type`, `${verb} workflow type`, async (request) => {
      const name = request.text('name');
      requireShownState(request, (await readTypePause(operations, name)).state, `the pause of "${name}"`);
      await operations.clientFor(name)[`${verb}Type`](name);
    }),
  );
  return [...single, ...bulk, ...marks, ...types];
}

export async function readTypePause(operations: WorkflowOperations, name: string): Promise<TypePause> {
  const pausedMs = await operations.typePausedMsOf(name);
  return { isPaused: pausedMs !== undefined, state: String(pausedMs ?? '') };
}

/** Skips the workflows that no longer match the `filters` of the request, and logs the change. */
async function changeMatches<Target extends WorkflowTarget>(
  operations: WorkflowOperations,
  request: RouteRequest,
  targets: readonly Target[],
  perform: (matches: readonly Target[], onProgress: (done: number) => void) => Promise<BulkResult>,
): Promise<BulkResult> {
  const keys = (list: readonly WorkflowTarget[]): string[] => list.map(({ name, id }) => `${name}/${id}`);
  request.addLogFields({ workflows: keys(targets) });
  const matches: Target[] = [];
  const others: BulkResult['skipped'][number][] = [];
  for (const target of targets) {
    const key = { name: target.name, id: target.id };
    if (await stillMatches(operations, request, key)) matches.push(target);
    else others.push({ ...key, reason: wrongStateError(key, 'no longer matches the filter').message });
  }
  const result = await perform(matches, (done) => request.addLogFields({ done }));
  const skipped = [...others, ...result.skipped];
  request.addLogFields({ skipped: keys(skipped) });
  return { ...result, skipped };
}

/** The state of a workflow covers its status, but not its attributes or its failing step. */
async function stillMatches(operations: WorkflowOperations, request: RouteRequest, key: WorkflowKey): Promise<boolean> {
  const { filters = {} } = request.params;
  if (!isStringMap(filters)) throw new HttpError(400, '"filters" must be an object with string values');
  const { attributes = {}, hasFailingStep } = parseWorkflowSearch(createParameterReaders(filters));
  if (hasFailingStep !== true && Object.keys(attributes).length === 0) return true;
  const { records } = await operations.search({ ...key, attributes, hasFailingStep, limit: 1 });
  return records.length > 0;
}

function parseTarget({ text, optionalText, optionalNumber }: ParameterReaders): WorkflowTarget {
  return {
    name: text('name'),
    id: text('id'),
    state: optionalText('state'),
    status: optionalText('status'),
    createdMs: optionalNumber('createdMs'),
    run: optionalNumber('run'),
  };
}

function parseTargets<Target>(
  { params: { workflows } }: RouteRequest,
  parse: (each: ParameterReaders) => Target,
): Target[] {
  if (!Array.isArray(workflows) || workflows.length > MAX_WORKFLOWS_PER_REQUEST) {
    throw new HttpError(400, `"workflows" must be an array of at most ${MAX_WORKFLOWS_PER_REQUEST} workflows`);
  }
  return workflows.map((each: RouteRequest['params'] | null) => parse(createParameterReaders(each ?? {})));
}

/** With this id, the store recognises a repeat even after a restart of the dashboard. */
function parseEventId(request: RouteRequest): string | undefined {
  return request.optionalText('eventId') || request.optionalText('requestId');
}

function parseWake(request: RouteRequest): WorkflowAction {
  const sleep = isChecked(request, 'start') ? ({ start: true } as const) : request.text('sleep');
  const untilMs = request.optionalNumber('untilMs');
  request.addLogFields({ sleep, untilMs });
  return {
    kind: 'wake',
    sleep,
    until: untilMs === undefined ? undefined : new Date(untilMs),
    eventId: parseEventId(request),
    shownDueMs: request.optionalNumber('dueMs'),
  };
}

/** A form sends a checked box as `on`. */
function isChecked({ params }: RouteRequest, name: string): boolean {
  return params[name] === true || params[name] === 'true' || params[name] === 'on';
}

export function parseForce(request: RouteRequest): { readonly force?: true } {
  if (!isChecked(request, 'force')) return {};
  request.addLogFields({ force: true });
  return { force: true };
}

export function parseRerunChoice(request: RouteRequest): RerunChoice {
  const from = parseStep(request, 'from');
  const keepFinished = isChecked(request, 'keepFinished');
  if (!keepFinished) return from === undefined ? {} : { from };
  if (from !== undefined) throw new HttpError(400, '"keepFinished" cannot be combined with "from"');
  request.addLogFields({ keepFinished });
  return { keepFinished };
}

export function parseForkPoint(request: RouteRequest): RerunChoice & { readonly withSignals: boolean } {
  return { ...parseRerunChoice(request), withSignals: isChecked(request, 'withSignals') };
}

export function parseStepChoice(request: RouteRequest): MarkRequest['step'] {
  const step = parseStep(request, 'step');
  const allSteps = isChecked(request, 'allSteps');
  if (allSteps === (step !== undefined)) {
    throw new HttpError(400, '"step" must be the name or number of a step, unless "allSteps" replaces it');
  }
  if (allSteps) request.addLogFields({ allSteps });
  return step ?? { all: true };
}

/** Reads the name or number of a step. */
function parseStep(request: RouteRequest, parameter: string): string | number | undefined {
  const given = request.params[parameter];
  const isName = typeof given === 'string' && !/^\d*$/.test(given);
  const step = isName ? given : request.optionalNumber(parameter);
  request.addLogFields({ [parameter]: step });
  return step;
}

function parseAttributes(request: RouteRequest): Readonly<Record<string, string>> | undefined {
  const attributes = parseJsonValue(request, 'attributes');
  if (attributes === undefined || isStringMap(attributes)) return attributes;
  throw new HttpError(400, 'the attributes must be an object with string values');
}

export function parseJsonValue(request: RouteRequest, name: string): unknown {
  const json = request.optionalText(name) ?? '';
  try {
    return json.trim() === '' ? undefined : parseWorkflowValue(json);
  } catch (error) {
    throw new HttpError(400, `the ${name} field is not valid JSON: ${toError(error).message}`);
  }
}
