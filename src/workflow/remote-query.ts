// Queries from a client, which has no workflow code. The request is a short-lived store record that a worker leases,
// answers and ends. It therefore works on every store, also for an ended workflow, and never enters the history.
import { PulseworkError, toError, type ErrorCode } from '../core/base/errors.js';
import { seconds } from '../core/base/options.js';
import { sleep } from '../core/base/waits.js';
import type { WorkflowKey, WorkflowVersion } from '../ports/workflow-store.js';
import type { ClientHost } from './client-host.js';
import { WorkflowError, describeKey, workflowNotFoundError } from './define/workflow-errors.js';
import { computeStoredQueryAnswer, parseQueryResult, type QueryCall } from './query.js';
import type { ActivationDependencies } from './worker/base/activation-dependencies.js';
import type { ActivationTask } from './worker/activation-scheduler.js';
import { Lease } from './worker/base/lease.js';
import { awaitWorkflowResult, rethrowIfPermanent } from './workflow-handle.js';

const QUERY_RECORD_PREFIX = 'pulsework/query/';
const DEFAULT_TIMEOUT_MS = seconds(30);
const READ_RETRY_MS = seconds(1);

interface QueryRequest extends Omit<QueryCall, 'timeoutMs'> {
  readonly expiresMs: number;
}

/** Stored as JSON text, so that `awaitWorkflowResult` leaves the value in its stored form. */
type QueryReply = { readonly value?: unknown } | { readonly code: ErrorCode; readonly message: string };

/** A request has the version of its workflow, so only a worker with that code leases it. */
export function queryRecordVersionOf({ name, version }: WorkflowVersion): WorkflowVersion {
  return { name: QUERY_RECORD_PREFIX + name, version };
}

/** A request is announced on its workflow's event topic, as a wake-up with the request's id. */
export function isQueryNotification({ id }: WorkflowKey): boolean {
  return id.startsWith(QUERY_RECORD_PREFIX);
}

export function queryRecordKeyOf({ name, id }: WorkflowKey): WorkflowKey {
  return { name: QUERY_RECORD_PREFIX + name, id };
}

export async function runQueryOnWorker(host: ClientHost, call: QueryCall): Promise<unknown> {
  const { timeoutMs = DEFAULT_TIMEOUT_MS, ...question } = call;
  const { key } = call;
  const record = await host.storeOnce('reading a workflow', (store) => store.get(key));
  if (record === undefined) throw workflowNotFoundError(key);
  host.telemetry.contextOf({}, { workflow: key.name, id: key.id, kind: 'query' });
  const { version } = record;
  const nowMs = host.clock.now();
  const input: QueryRequest = { ...question, expiresMs: nowMs + timeoutMs };
  const request = { version, input, seed: 'query', attributes: {} };
  const announced = { name: key.name, id: QUERY_RECORD_PREFIX + host.newSeed() };
  // Clients with the same seeded `random` create the same ids, and must not read each other's answers.
  while (
    !(await host.storeOnce('storing a query', (store) => store.start(queryRecordKeyOf(announced), request, nowMs)))
  )
    announced.id = QUERY_RECORD_PREFIX + host.newSeed();
  const requestKey = queryRecordKeyOf(announced);
  host.wake(announced, false);
  const text = await awaitWorkflowResult(host, requestKey, { timeoutMs }).catch((cause: unknown) => {
    if (cause instanceof PulseworkError && cause.code !== 'CALL_TIMED_OUT' && cause.code !== 'WORKFLOW_NOT_FOUND')
      throw cause;
    const message = `query ${JSON.stringify(call.name)} of workflow ${describeKey(key)} had no answer within ${timeoutMs} ms; check that a worker with version ${version} is running`;
    // The error of `awaitWorkflowResult` names the internal request. Its own cause is the store's error, if any.
    throw new PulseworkError('CALL_TIMED_OUT', message, {
      cause: cause instanceof PulseworkError ? cause.cause : cause,
    });
  });
  await deleteRequest(host, requestKey);
  const reply = JSON.parse(text as string) as QueryReply;
  if ('code' in reply) throw new WorkflowError(reply.code, reply.message, { workflow: key });
  const versions = host.versions(key.name);
  return parseQueryResult(
    versions.find(({ options }) => options.version === version) ?? versions[0],
    call,
    reply.value,
  );
}

/** If this fails, the request is purged like any ended workflow. */
async function deleteRequest(host: Pick<ClientHost, 'storeOnce'>, key: WorkflowKey): Promise<void> {
  await host.storeOnce('deleting a query', async (store) => store.delete?.(key)).catch(() => undefined);
}

/** Returns undefined unless the key is that of a request. */
export function createQueryTask(key: WorkflowKey, deps: ActivationDependencies): ActivationTask | undefined {
  if (!key.name.startsWith(QUERY_RECORD_PREFIX)) return undefined;
  const ignore = (): void => undefined;
  const lease = new Lease(key, deps, ignore);
  const activity = {
    wasAcquired: false,
    wasWoken: false,
    wake: ignore,
    drain: ignore,
    interrupt: ignore,
    abandon: () => lease.markLost(),
    async run(): Promise<undefined> {
      const acquired = await lease.acquire(undefined, false);
      if (acquired === undefined) return;
      activity.wasAcquired = true;
      const request = acquired.record.input as QueryRequest;
      const isExpired = (): boolean => deps.clock.now() > request.expiresMs;
      try {
        const result = isExpired() ? undefined : JSON.stringify(await buildQueryReply(request, lease, deps));
        await lease.write({ entries: [], outgoing: [], consumed: [], change: { status: 'completed', result } });
      } finally {
        lease.stopRenewing();
      }
      deps.onEnded(key);
      if (isExpired()) await deleteRequest(deps, key);
    },
  };
  return activity;
}

async function buildQueryReply(request: QueryRequest, lease: Lease, deps: ActivationDependencies): Promise<QueryReply> {
  // An outage of the worker's store is not an answer, so the read is repeated while the client waits.
  const retrying: ActivationDependencies['storeOnce'] = async (what, call) => {
    for (;;) {
      lease.assertHeld();
      try {
        return await deps.storeOnce(what, call);
      } catch (error) {
        rethrowIfPermanent(error);
        if (deps.clock.now() > request.expiresMs) throw error;
      }
      await sleep(deps.clock, READ_RETRY_MS);
    }
  };
  try {
    const timeoutMs = request.expiresMs - deps.clock.now();
    return { value: (await computeStoredQueryAnswer(deps, { ...request, timeoutMs }, retrying)).value };
  } catch (error) {
    const code = error instanceof PulseworkError ? error.code : 'WORKFLOW_DIVERGED';
    return { code, message: toError(error).message };
  }
}
