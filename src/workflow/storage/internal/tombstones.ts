// A tombstone says when somebody deleted a workflow, so that a replay does not start it again. It has only a hash of the
// id, because a deletion may erase personal data. It is an ended record, so workers purge it after `retentionMs`.
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { sha256 } from '../../../system/sha256.js';
import { recordKeyOf } from './record-kinds.js';
import type { StoreCalls } from '../store-calls.js';
import { createRecordIfAbsent, endRecord, ignoreLostLease } from '../stored-records.js';

export class Tombstones {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  /** Call before the deletion. It replaces the tombstone of an earlier workflow with this id. */
  add(workflow: WorkflowKey): Promise<void> {
    const key = keyOf(workflow);
    return this.#calls.write('recording a deletion', async (connection) => {
      const { plain, now } = connection;
      await plain.delete(key);
      await createRecordIfAbsent(plain, key, null, now());
      // A simultaneous deletion may take over the record, and ends it too.
      await endRecord(connection, key).catch(ignoreLostLease);
    });
  }

  async deletedMsOf(workflow: WorkflowKey): Promise<number | undefined> {
    const record = await this.#calls.read('reading a deletion', ({ plain }) => plain.get(keyOf(workflow)));
    return record?.createdMs;
  }
}

function keyOf({ name, id }: WorkflowKey): WorkflowKey {
  return recordKeyOf('tombstone', name, sha256(id));
}
