// The routes that change workflows, one at a time or in bulk.
import { toError } from '../../core/base/errors.js';
import {
  parseWorkflowValue,
  performAction,
  type WorkflowAction,
  type WorkflowTarget,
} from '../../operations/workflows/actions.js';
import { BULK_ACTIONS, performBulkAction } from '../../operations/workflows/bulk-actions.js';
import { withoutChildrenOfTargets } from '../../operations/workflows/bulk-selection.js';
import type { WorkflowOperations } from '../../operations/workflows/workflow-operations.js';
import { isStringMap } from '../../workflow/events/event-message.js';
import { createParameterReaders } from '../http/parameters.js';
import { HttpError, postRoute, type Route, type RouteRequest } from '../route.js';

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
    const eventId = request.optionalText('eventId') || undefined;
    request.addLogFields({ signal });
    return { kind: 'signal', signal, eventId, payload: parseJsonValue(request, 'payload') };
  },
  retry: (request) => ({ kind: 'retry', from: parseStep(request, 'from') }),
  fork: (request) => {
    const id = request.text('forkId');
    request.addLogFields({ forkId: id });
    return { kind: 'fork', id, ...parseForkPoint(request) };
  },
  'mark-done': (request) => {
    const step = parseStep(request, 'step');
    if (step === undefined) throw new HttpError(400, '"step" must be the name or number of a step');
    return { kind: 'mark-done', step, run: request.optionalNumber('run') };
  },
  cancel: () => ({ kind: 'cancel' }),
  pause: () => ({ kind: 'pause' }),
  resume: () => ({ kind: 'resume' }),
  'retry-now': () => ({ kind: 'retry-now' }),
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
      return { action: (await performAction(operations.clientFor(target.name), target, actionOf(request))).outcome };
    }),
  );
  const bulk = BULK_ACTIONS.map((action) =>
    postRoute(`workflows/${action}-all`, `${action} workflows`, async (request) => {
      const targets = parseTargets(request);
      const keys = (list: readonly WorkflowTarget[]): string[] => list.map(({ name, id }) => `${name}/${id}`);
      request.addLogFields({ workflows: keys(targets) });
      const changed = action === 'retry' ? await withoutChildrenOfTargets(operations, targets) : targets;
      const result = await performBulkAction(operations, action, changed, (done) => request.addLogFields({ done }));
      request.addLogFields({ skipped: keys(result.skipped) });
      return result;
    }),
  );
  const types = (['pause', 'resume'] as const).map((verb) =>
    postRoute(`workflows/${verb}-type`, `${verb} workflow type`, ({ text }) =>
      operations.clientFor(text('name'))[`${verb}Type`](text('name')),
    ),
  );
  return [...single, ...bulk, ...types];
}

function parseTarget({
  text,
  optionalText,
  optionalNumber,
}: ReturnType<typeof createParameterReaders>): WorkflowTarget {
  return { name: text('name'), id: text('id'), status: optionalText('status'), createdMs: optionalNumber('createdMs') };
}

function parseTargets({ params: { workflows } }: RouteRequest): WorkflowTarget[] {
  if (!Array.isArray(workflows) || workflows.length > MAX_WORKFLOWS_PER_REQUEST) {
    throw new HttpError(400, `"workflows" must be an array of at most ${MAX_WORKFLOWS_PER_REQUEST} workflows`);
  }
  return workflows.map((each: RouteRequest['params'] | null) => parseTarget(createParameterReaders(each ?? {})));
}

/** A form sends a checked box as `on`. */
function isChecked({ params }: RouteRequest, name: string): boolean {
  return params[name] === true || params[name] === 'true' || params[name] === 'on';
}

export function parseForkPoint(request: RouteRequest): { from: string | number | undefined; withSignals: boolean } {
  return { from: parseStep(request, 'from'), withSignals: isChecked(request, 'withSignals') };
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
