// Deletes records that no worker will ever finish or purge: those of a removed workflow type, or one whose key is lost.
import { OptionChecker } from '../../core/base/options.js';
import type { WorkflowKey, WorkflowStore } from '../../ports/workflow-store.js';
import { heldPermits, limiterKey, permitRunIdOf, sendToLimiter } from '../limits/limit-protocol.js';
import { readPermitEvents } from '../limits/limited-runs.js';
import type { ClientHost } from './client-host.js';
import { waiterPagesOf } from '../limits/limiter-pages.js';
import { listStoredRecords, removeRecord, withoutCodec, type CallStore } from '../records/stored-records.js';
import { recordNamesOf } from './record-names.js';

/** @returns the number of workflows deleted. @throws ConfigurationError; PulseworkError NOT_SUPPORTED */
export async function purgeWorkflows(host: ClientHost, workflow: string, id: string | undefined): Promise<number> {
  const check = new OptionChecker('purge');
  check.required({ name: workflow }, { name: 'a workflow name' });
  check.nonEmptyString('name', workflow);
  check.nonEmptyString('id', id);
  if (id === undefined && host.names.includes(workflow))
    check.problem(
      `the workflow ${JSON.stringify(workflow)} is still registered; remove its definition first, or pass an id`,
    );
  check.throwIfAny();
  const callStore: CallStore = (what, call) => host.storeOnce(what, call);
  const remove = (name: string, each: string): Promise<boolean> =>
    callStore('deleting a workflow', (store) => removeRecord(store, { name, id: each }, host.clock.now()));
  if (id !== undefined) {
    await callStore('updating a workflow limiter', (store) =>
      announceEnd(store, { name: workflow, id }, host.clock.now()),
    );
    return Number(await remove(workflow, id));
  }
  let count = 0;
  for (const filter of [...recordNamesOf(workflow).map((name) => ({ name })), waiterPagesOf(workflow)])
    for await (const page of listStoredRecords(callStore, filter))
      for (const record of page) if ((await remove(record.name, record.id)) && record.name === workflow) count += 1;
  return count;
}

/** If the permits cannot be decoded, the next audit of their limiters frees them. */
async function announceEnd(store: WorkflowStore, key: WorkflowKey, atMs: number): Promise<void> {
  const record = await withoutCodec(store).get(key);
  if (record === undefined) return;
  const command = { kind: 'ending', id: key.id, ticket: permitRunIdOf(record), atMs } as const;
  for (const { limiter } of heldPermits((await readPermitEvents(store, key)) ?? []))
    await sendToLimiter(store, limiterKey(key.name, limiter), command);
}
