// Leases, answers and ends the request that a client stored for a query.
import { PulseworkError, toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import { sleep } from '../../core/base/waits.js';
import type { WorkflowKey } from '../../ports/workflow-store.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';
import { Lease } from '../base/lease.js';
import { QUERY_RECORD_PREFIX, deleteRequest, type QueryReply, type QueryRequest } from '../client/remote-query.js';
import { rethrowIfPermanent } from '../client/workflow-handle.js';
import type { ActivationTask } from './activation-scheduler.js';
import { computeStoredQueryAnswer, MissingReleaseError } from './query.js';

const READ_RETRY_MS = seconds(1);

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
      } catch (error) {
        if (!(error instanceof MissingReleaseError)) throw error;
        const nowMs = deps.clock.now();
        deps.skippedRecords.add(key, nowMs, nowMs);
        const change = { status: 'running', waits: [] } as const;
        await lease.write({ entries: [], outgoing: [], consumed: [], change, release: { seen: 0, wakeMs: nowMs } });
        return;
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
    if (error instanceof MissingReleaseError) throw error;
    const code = error instanceof PulseworkError ? error.code : 'WORKFLOW_DIVERGED';
    return { code, message: toError(error).message };
  }
}
