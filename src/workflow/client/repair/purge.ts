// Deletes records that no worker will ever finish or purge: those of a removed workflow type, or one whose key is lost.
import { OptionChecker } from '../../../core/base/options.js';
import { ignoreDamagedOrUnreadable } from '../../../core/formats/damaged-data.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { limiterKey, sendToLimiter } from '../../limits/limit-protocol.js';
import { heldPermits, permitRunIdOf } from '../../storage/internal/permits.js';
import { recordFiltersOf } from '../../storage/internal/record-kinds.js';
import type { WorkflowRecords } from '../../storage/workflow-records.js';
import type { ClientHost } from '../client-host.js';

/** @returns the number of workflows deleted. @throws ConfigurationError; PulseworkError NOT_SUPPORTED */
export async function purgeWorkflows(host: ClientHost, workflow: string, id: string | undefined): Promise<number> {
  const check = new OptionChecker('purge');
  check.required({ name: workflow }, { name: 'a workflow name' });
  check.nonEmptyString('name', workflow);
  check.nonEmptyString('id', id);
  if (id === undefined && host.names.includes(workflow)) {
    check.problem(
      `the workflow ${JSON.stringify(workflow)} is still registered; remove its definition first, or pass an id`,
    );
  }
  check.throwIfAny();
  const records = host.records.quiet;
  if (id !== undefined) {
    const key = { name: workflow, id };
    const record = await records.runs.getOutline(key);
    if (record === undefined) return 0;
    await records.tombstones.add(key);
    await announceEnd(records, record, host.clock.now());
    return Number(await records.runs.remove(key));
  }
  let count = 0;
  for (const filter of recordFiltersOf(workflow)) {
    for await (const page of records.runs.outlinePages(filter)) {
      for (const record of page) {
        if ((await records.runs.remove({ name: record.name, id: record.id })) && record.name === workflow) count += 1;
      }
    }
  }
  for await (const page of records.bufferedSignals.expiredPages(Number.MAX_SAFE_INTEGER)) {
    await records.bufferedSignals.delete(page.filter(({ key }) => key?.name === workflow));
  }
  return count;
}

/** If the permits are damaged or cannot be decoded, the next audit of their limiters frees them. */
async function announceEnd(records: WorkflowRecords, record: WorkflowRecord, atMs: number): Promise<void> {
  const key = { name: record.name, id: record.id };
  const command = { kind: 'ending', id: key.id, ticket: permitRunIdOf(record), atMs } as const;
  const events = await records.permits.read(key).catch(ignoreDamagedOrUnreadable);
  for (const { limiter } of heldPermits(events ?? [])) {
    await sendToLimiter(records, limiterKey(key.name, limiter), command);
  }
}
