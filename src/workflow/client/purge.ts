// Deletes records that no worker will ever finish or purge: those of a removed workflow type, or one whose key is lost.
import { OptionChecker } from '../../core/base/options.js';
import type { ClientHost } from './client-host.js';
import { waiterPagesOf } from '../limits/waiter-queue.js';
import { listStoredRecords, removeRecord, type CallStore } from '../events/stored-records.js';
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
  if (id !== undefined) return Number(await remove(workflow, id));
  let count = 0;
  for (const filter of [...recordNamesOf(workflow).map((name) => ({ name })), waiterPagesOf(workflow)])
    for await (const page of listStoredRecords(callStore, filter))
      for (const record of page) if ((await remove(record.name, record.id)) && record.name === workflow) count += 1;
  return count;
}
