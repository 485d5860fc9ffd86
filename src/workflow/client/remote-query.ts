// Queries from a client, which has no workflow code. It stores the request, wakes a worker and waits for the reply.
import { PulseworkError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import { findVersion } from '../define/runnable-workflow.js';
import { WorkflowError, describeKey, workflowNotFoundError } from '../define/workflow-errors.js';
import { queryReplyOf, wakeUpKeyOfQuery } from '../storage/internal/queries.js';
import { declarationFor } from './call-arguments.js';
import type { ClientHost } from './client-host.js';
import { parseQueryResult, type QueryCall } from './query-call.js';
import { awaitEnd } from './workflow-result.js';

const DEFAULT_TIMEOUT_MS = seconds(30);

export async function runQueryOnWorker(host: ClientHost, call: QueryCall): Promise<unknown> {
  const { timeoutMs = DEFAULT_TIMEOUT_MS, ...question } = call;
  const { key } = call;
  const record = await host.records.quiet.runs.get(key);
  if (record === undefined) throw workflowNotFoundError(key);
  host.telemetry.contextOf({}, { workflow: key.name, id: key.id, kind: 'query' });
  const { version } = record;
  const { queries } = host.records.quiet;
  const isDeclared = Object.hasOwn(findVersion(host.versions(key.name), version)?.options.queries ?? {}, call.name);
  const request = { ...question, isDeclared, expiresMs: host.clock.now() + timeoutMs };
  const requestKey = await queries.add(request, version, () => host.newSeed());
  host.wake(wakeUpKeyOfQuery(requestKey), false);
  const timedOutError = (cause?: unknown): PulseworkError => {
    const message = `query ${JSON.stringify(call.name)} of workflow ${describeKey(key)} had no answer within ${timeoutMs} ms; check that a worker with version ${version} is running, and has this query`;
    return new PulseworkError('CALL_TIMED_OUT', message, { cause });
  };
  const ended = await awaitEnd(host, requestKey, { timeoutMs }).catch((cause: unknown) => {
    if (cause instanceof PulseworkError && cause.code !== 'CALL_TIMED_OUT' && cause.code !== 'WORKFLOW_NOT_FOUND') {
      throw cause;
    }
    // The error of `awaitEnd` names the internal request. Its own cause is the store's error, if any.
    throw timedOutError(cause instanceof PulseworkError ? cause.cause : cause);
  });
  await queries.delete(requestKey);
  const reply = queryReplyOf(ended);
  // A worker ends an expired request without a reply.
  if (reply === undefined) throw timedOutError();

  if ('code' in reply) throw new WorkflowError(reply.code, reply.message, { workflow: key });
  return parseQueryResult(declarationFor(host, key.name, version), call, reply.value);
}
