// Checks that the `workflowCodec` can read the stored workflows, and whether they still need an old key.
import { PulseworkError, toError } from '../../../core/base/errors.js';
import { hours } from '../../../core/base/options.js';
import { isUnreadableData, type WorkflowCodec } from '../../../core/formats/workflow-codec.js';
import { WORKFLOW_STATUSES, hasEnded, type WorkflowStatus } from '../../../core/formats/workflow-journal.js';
import { databaseOf } from '../../../ports/store-database.js';
import type { WorkflowKey, WorkflowRecord, WorkflowStore } from '../../../ports/workflow/workflow-store.js';
import { aesGcmKeyIdOf } from '../../../system/aes-gcm-codec.js';
import { systemClock } from '../../../system/system-clock.js';
import { workflowNameOf } from '../../../workflow/define/definition.js';
import { describeKey } from '../../../workflow/define/workflow-errors.js';
import { recordFiltersOf, type RecordFilter } from '../../../workflow/storage/internal/record-kinds.js';
import type { Runs } from '../../../workflow/storage/runs/runs.js';
import { WorkflowRecords } from '../../../workflow/storage/workflow-records.js';
import type { PulseworkConfig } from '../config.js';
import { createFinding, optionalIfSkipped, type Finding } from './finding.js';

/** Per name and status. Finished workflows are not encoded again, so the oldest have the oldest keys. */
const MAX_FINISHED_WORKFLOWS_READ = 500;
/** After those, one per interval is read, because the oldest may be plain or have a still older key. */
const SAMPLE_INTERVAL_MS = hours(6);

/**
 * Returns nothing without a codec. Reads only the application's own workflow types. It is not part of `diagnose`,
 * because it closes the store, and a closed SQLite store cannot open again.
 */
export async function workflowKeyFindings({ workflows, workflowCodec }: PulseworkConfig): Promise<Finding[]> {
  if (workflows === undefined || workflowCodec === undefined) return [];
  const { store, definitions } = workflows;
  try {
    // Opening the store would migrate it.
    const facts = await databaseOf(store)?.inspect();
    if (facts?.lacksTables === true || facts?.lacksIndexes === true) {
      return [
        notChecked('skipped', 'the tables are missing or outdated', 'run "pulsework migrate", and then doctor again'),
      ];
    }
    await store.open();
    const names = new Set(definitions.flatMap((definition) => workflowNameOf(definition) ?? []));
    let found: Finding[];
    try {
      found = await checkRecords(store, workflowCodec, [...names]);
    } finally {
      await store.close();
    }
    const message = 'the stored workflows, schedules and limits need only the current "workflowCodec" key';
    return found.length > 0 ? found : [{ check: 'database', status: 'ok', message }];
  } catch (error) {
    const isDenied = error instanceof PulseworkError && error.code === 'STORE_NOT_WRITABLE';
    return [
      notChecked(
        isDenied ? 'skipped' : 'error',
        toError(error).message,
        'check the workflow store, and run doctor again',
      ),
    ];
  }
}

async function checkRecords(store: WorkflowStore, codec: WorkflowCodec, names: readonly string[]): Promise<Finding[]> {
  const currentKeyId = aesGcmKeyIdOf(codec.encode(new Uint8Array(1)));
  /** The first example of each cause. */
  const findings = new Map<string, Finding>();
  const report = (cause: string, finding: Finding): void => void findings.set(cause, findings.get(cause) ?? finding);
  const check = async (key: WorkflowKey): Promise<void> => {
    const decode = (encoded: Uint8Array): Uint8Array => {
      const plain = codec.decode(encoded);
      const id = currentKeyId === undefined ? undefined : aesGcmKeyIdOf(encoded);
      if (id !== currentKeyId && id !== undefined) report(id, oldKeyFinding(id, key));
      return plain;
    };
    await WorkflowRecords.of(store, { clock: systemClock, codec: { encode: (plain) => codec.encode(plain), decode } })
      .runs.read(key)
      .catch((error: unknown) => {
        if (!isUnreadableData(error)) throw error;
        const fix = 'give "workflowCodec" the key that wrote it; if that key is lost, use "pulsework workflows purge"';
        report(error.message, createFinding('database', 'error', `${describeKey(key)}: ${error.message}`, fix));
      });
  };
  const { runs } = WorkflowRecords.of(store, { clock: systemClock });
  for (const filter of names.flatMap(recordFiltersOf)) {
    for (const status of WORKFLOW_STATUSES) {
      for await (const page of recordsToCheck(runs, { ...filter, status })) {
        await Promise.all(page.map(({ name, id }) => check({ name, id })));
      }
    }
  }
  return [...findings.values()];
}

/** Yields all unfinished records, and a sample of the finished ones. */
async function* recordsToCheck(
  runs: Runs,
  filter: RecordFilter & { readonly status: WorkflowStatus },
): AsyncGenerator<readonly WorkflowRecord[]> {
  let left = hasEnded(filter.status) ? MAX_FINISHED_WORKFLOWS_READ : Infinity;
  let sample: WorkflowRecord | undefined;
  for await (const page of runs.outlinePages(filter)) {
    yield page;
    left -= page.length;
    if (left > 0) continue;
    sample = page.at(-1);
    break;
  }
  while (sample !== undefined) {
    const page = await runs.listOutlines({ ...filter, createdFromMs: sample.createdMs + SAMPLE_INTERVAL_MS, limit: 1 });
    yield page;
    sample = page[0];
  }
}

function oldKeyFinding(id: string, example: WorkflowKey): Finding {
  const message = `the old workflow key ${JSON.stringify(id)} is still needed, for example by ${describeKey(example)}`;
  return createFinding('database', 'warning', message, 'keep it in "keys" until doctor no longer reports it');
}

function notChecked(status: 'skipped' | 'error', reason: string, fix: string): Finding {
  return optionalIfSkipped(createFinding('database', status, `the workflow keys could not be checked: ${reason}`, fix));
}
