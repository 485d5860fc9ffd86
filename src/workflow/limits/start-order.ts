// The controller that passes the requests of new workflows to their first limiter, in the order of their starts.
// Workers pick up workflows in any order, so a request also queues the earlier workflows that have not asked yet.
// After a deploy has added `concurrency`, the running workflows go first.
import type { WorkflowFilter, WorkflowKey, WorkflowRecord } from '../../ports/workflow-store.js';
import { MAX_COMMANDS_PER_TURN, type Controller } from '../events/controller-record.js';
import {
  START_ORDER_RECORD_PREFIX,
  WORKFLOW_TYPE_LIMITER_ID,
  buildPermitRequest,
  compareByStartOrder,
  hasBegun,
  heldPermits,
  limiterKey,
  nextPermitRequest,
  sendInOrder,
  sendPermitRequest,
  type CountedLimits,
  type StartOrderState,
  type PermitRequest,
} from './limit-protocol.js';
import { LimitedRuns } from './limited-runs.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';

const PAGE_SIZE = 100;

export function createStartOrderController(
  { name }: WorkflowKey,
  deps: ActivationDependencies,
): Controller<StartOrderState, PermitRequest> {
  const workflow = name.slice(START_ORDER_RECORD_PREFIX.length);
  return async (state, inbox) => {
    const requests = inbox.toSorted(compareByStartOrder);
    const keptCommands = requests.splice(MAX_COMMANDS_PER_TURN);
    const counted = limitsToCount(workflow, state.counted, requests, deps);
    // An older release has run this controller if it is not new and lacks the field.
    const before = state.counted ?? (state.queuedBeforeMs === 0 ? undefined : counted);
    for (const scope of ['perKey', 'type'] as const)
      if (counted[scope] && before?.[scope] !== true) await countRunningWorkflows(workflow, scope, deps);
    const untilMs = requests.reduce((latest, { startedMs }) => Math.max(latest, startedMs + 1), state.queuedBeforeMs);
    const earlier = await findMissingPermitRequests(workflow, state.queuedBeforeMs, untilMs, requests, deps);
    await forwardRequests(workflow, [...earlier, ...requests].toSorted(compareByStartOrder), deps);
    return {
      state: { queuedBeforeMs: untilMs, counted },
      keptCommands,
      nextRunAt: keptCommands.length > 0 ? 'now' : undefined,
    };
  };
}

/** A new controller would look at every running workflow again, and repeat their requests. */
export async function hasNoRunningWorkflow({ name }: WorkflowKey, deps: ActivationDependencies): Promise<boolean> {
  const filter = { name: name.slice(START_ORDER_RECORD_PREFIX.length), status: 'running', limit: 1 } as const;
  return (await deps.store('listing workflows', (store) => store.list(filter))).length === 0;
}

/** A limiter drops a repeated request, so the turn may be repeated. No limiter waits for the requests of another. */
async function forwardRequests(
  workflow: string,
  requests: readonly PermitRequest[],
  deps: ActivationDependencies,
): Promise<void> {
  const send = async (request: PermitRequest): Promise<void> => {
    await deps.store('updating a workflow limiter', (store) =>
      sendPermitRequest(store, workflow, request, deps.clock.now()),
    );
    deps.wake(limiterKey(workflow, request.limiter), false);
  };
  const limiters = [...new Set(requests.map(({ limiter }) => limiter))];
  await Promise.all(
    limiters.map((id) =>
      sendInOrder(
        requests.filter(({ limiter }) => limiter === id),
        deps.capabilities,
        send,
      ),
    ),
  );
}

/** A worker with an older version adds to the limits of a newer one, but never removes one. */
function limitsToCount(
  name: string,
  stored: CountedLimits | undefined,
  requests: readonly PermitRequest[],
  deps: ActivationDependencies,
): CountedLimits {
  const { version = 0, limits = {} } = deps.newest(name)?.options ?? {};
  const asked = requests.flatMap(({ limiter, declared }) => {
    const type = limiter === WORKFLOW_TYPE_LIMITER_ID;
    return declared?.concurrency === undefined ? [] : { version: declared.version, type, perKey: !type };
  });
  const newer = [...asked, ...(stored ? [stored] : [])].filter((each) => each.version > version);
  return {
    version: Math.max(version, ...newer.map((each) => each.version)),
    type: limits.concurrency !== undefined || newer.some(({ type }) => type),
    perKey: limits.perKey?.concurrency !== undefined || newer.some(({ perKey }) => perKey),
  };
}

/** Gives a permit to each unfinished workflow that is already past the limiters of this scope. */
async function countRunningWorkflows(
  name: string,
  scope: 'type' | 'perKey',
  deps: ActivationDependencies,
): Promise<void> {
  const runs = new LimitedRuns(name, deps);
  const requestOf = async (record: WorkflowRecord): Promise<readonly PermitRequest[]> => {
    const workflow = deps.workflowFor(record);
    if (workflow?.options.limits === undefined) return [];
    // An older version may lack the key function.
    const definition = workflow.options.limits.perKey === undefined ? deps.newest(name) : workflow;
    const request = await buildPermitRequest(definition ?? workflow, record, scope);
    if (request instanceof Error) return [];
    const hasPermit = async (): Promise<boolean> =>
      heldPermits((await runs.readPermitEvents(record.id)) ?? []).some(({ limiter }) => limiter === request.limiter);
    return hasBegun(record) || (await hasPermit()) ? [{ ...request, isRunning: true }] : [];
  };
  for (const status of ['running', 'blocked', 'stuck'] as const)
    for await (const page of listWorkflows({ name, status, createdBeforeMs: deps.clock.now() + 1 }, deps))
      await forwardRequests(name, (await Promise.all(page.map(requestOf))).flat(), deps);
}

/** Builds the requests of the workflows that started in this period and that no worker has run yet. */
async function findMissingPermitRequests(
  name: string,
  createdFromMs: number,
  createdBeforeMs: number,
  received: readonly PermitRequest[],
  deps: ActivationDependencies,
): Promise<readonly PermitRequest[]> {
  const missing: PermitRequest[] = [];
  if (createdFromMs === createdBeforeMs) return missing;
  const known = new Set(received.map(({ id }) => id));
  for await (const page of listWorkflows({ name, status: 'running', createdFromMs, createdBeforeMs }, deps))
    for (const record of page) {
      const workflow = deps.workflowFor(record);
      // A workflow that already waits for a limiter may have asked after this turn began.
      const isNew = record.createdMs === record.runStartedMs && record.waits.every(({ limiter }) => limiter);
      if (workflow === undefined || !isNew || known.has(record.id)) continue;
      const request = await nextPermitRequest(workflow, record, []);
      if (request !== undefined && !(request instanceof Error)) missing.push(request);
    }
  return missing;
}

async function* listWorkflows(
  filter: Omit<WorkflowFilter, 'limit'>,
  deps: ActivationDependencies,
): AsyncGenerator<readonly WorkflowRecord[]> {
  let after: WorkflowRecord | undefined;
  do {
    const request = { ...filter, after, limit: PAGE_SIZE };
    const page = await deps.store('listing workflows', (store) => store.list(request));
    yield page;
    after = page[PAGE_SIZE - 1];
  } while (after !== undefined);
}
