// Queries from a client, which has no workflow code. The request is a short-lived store record that a worker leases,
// answers and ends. It therefore works on every store, also for an ended workflow, and never enters the history.
import { PulseworkError, type ErrorCode } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import type { WorkflowKey, WorkflowVersion } from '../../ports/workflow-store.js';
import type { ClientHost } from './client-host.js';
import { WorkflowError, describeKey, workflowNotFoundError } from '../define/workflow-errors.js';
import { parseQueryResult, type QueryCall } from './query-call.js';
import { awaitWorkflowResult } from './workflow-handle.js';

export const QUERY_RECORD_PREFIX = 'pulsework/query/';
const DEFAULT_TIMEOUT_MS = seconds(30);

export interface QueryRequest extends Omit<QueryCall, 'timeoutMs'> {
  readonly expiresMs: number;
}

/** Stored as JSON text, so that `awaitWorkflowResult` leaves the value in its stored form. */
export type QueryReply = { readonly value?: unknown } | { readonly code: ErrorCode; readonly message: string };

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
  const timedOutError = (cause?: unknown): PulseworkError => {
    const message = `query ${JSON.stringify(call.name)} of workflow ${describeKey(key)} had no answer within ${timeoutMs} ms; check that a worker with version ${version} is running`;
    return new PulseworkError('CALL_TIMED_OUT', message, { cause });
  };
  const text = await awaitWorkflowResult(host, requestKey, { timeoutMs }).catch((cause: unknown) => {
    if (cause instanceof PulseworkError && cause.code !== 'CALL_TIMED_OUT' && cause.code !== 'WORKFLOW_NOT_FOUND')
      throw cause;
    // The error of `awaitWorkflowResult` names the internal request. Its own cause is the store's error, if any.
    throw timedOutError(cause instanceof PulseworkError ? cause.cause : cause);
  });
  await deleteRequest(host, requestKey);
  // A worker ends an expired request without a reply.
  if (typeof text !== 'string') throw timedOutError();
  const reply = JSON.parse(text) as QueryReply;
  if ('code' in reply) throw new WorkflowError(reply.code, reply.message, { workflow: key });
  const versions = host.versions(key.name);
  return parseQueryResult(
    versions.find(({ options }) => options.version === version) ?? versions[0],
    call,
    reply.value,
  );
}

/** If this fails, the request is purged like any ended workflow. */
export async function deleteRequest(host: Pick<ClientHost, 'storeOnce'>, key: WorkflowKey): Promise<void> {
  await host.storeOnce('deleting a query', async (store) => store.delete?.(key)).catch(() => undefined);
}
