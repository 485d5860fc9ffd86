// The pause of one workflow is an event that stays in its inbox. The pause of a whole type is a store record.
//
// A paused activation records the results of its running steps without advancing the code.
import type { WorkflowChange, WorkflowRecord } from '../../ports/workflow-store.js';
import type { WorkflowRecords } from '../records/workflow-records.js';

const PAUSED_ERROR_NAME = 'WorkflowPaused';

/** Whether a worker has put the workflow aside because of a pause. */
export function isParkedByPause({ error }: WorkflowRecord): boolean {
  return error?.name === PAUSED_ERROR_NAME;
}

/** A stuck or blocked workflow keeps its status and its reason. */
export function pausedStatus(
  { status, error, waits }: Pick<WorkflowRecord, 'status' | 'error' | 'waits'>,
  scope: 'workflow' | 'type',
): WorkflowChange {
  const message = status !== 'running' && error ? error.message : `paused until the ${scope} is resumed`;
  return { status, waits, error: { name: PAUSED_ERROR_NAME, message } };
}

/** A worker's view of the paused types. An idle worker reads it only while it knows of a pause. */
export class PausedTypes {
  readonly #records: WorkflowRecords;
  readonly #onRead: () => void;
  #names: ReadonlySet<string> = new Set();
  #isStale = true;
  #reading: Promise<void> | undefined;

  constructor(records: WorkflowRecords, onRead: () => void) {
    this.#records = records;
    this.#onRead = onRead;
  }

  has(name: string): boolean {
    return this.#names.has(name);
  }

  /** Call with each scan. @param isBusy whether activations are running, which do not ask again */
  expire(isBusy: boolean): void {
    this.#isStale = true;
    // The scan reports an outage of the store.
    if (isBusy || this.#names.size > 0) this.refresh('')?.catch(() => undefined);
  }

  /** Returns a promise if the view is old, or says that the type is paused. @throws store errors */
  refresh(name: string): Promise<void> | undefined {
    if (!this.#isStale && !this.has(name)) return undefined;
    return (this.#reading ??= this.#read().finally(() => (this.#reading = undefined)));
  }

  async #read(): Promise<void> {
    this.#names = await this.#records.typePauses.list();
    this.#isStale = false;
    this.#onRead();
  }
}
