// The pause of one workflow is an event that stays in its inbox. The pause of a whole type is a store record.
//
// A paused activation records the results of its running steps without advancing the code.
import type { WorkflowChange, WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';
import type { InboxItem } from '../storage/events/inbox-item.js';
import { isBlockedByMistake, markMistake } from '../storage/runs/mistake-blocks.js';

const PAUSED_ERROR_NAME = 'WorkflowPaused';

/** Whether a worker has put the workflow aside because of a pause. */
export function isParkedByPause({ error }: WorkflowRecord): boolean {
  return error?.name === PAUSED_ERROR_NAME;
}

/** When the pause that has parked the workflow began. Release 1.2 does not record this. */
export function pausedSinceMs({ error }: Pick<WorkflowRecord, 'error'>): number | undefined {
  const sinceMs = error?.name === PAUSED_ERROR_NAME ? error.fields?.['sinceMs'] : undefined;
  return typeof sinceMs === 'number' ? sinceMs : undefined;
}

/** A pause is consumed only together with the event that ends it. */
export function hasOpenPause(inbox: readonly InboxItem[]): boolean {
  return inbox.findLast((item) => item.kind === 'pause' || endsPause(item))?.kind === 'pause';
}

export function endsPause(item: InboxItem): boolean {
  return item.kind === 'unpause' || (item.kind === 'resume' && item.endsPause === true);
}

/** A stuck or blocked workflow keeps its status and its reason. */
export function pausedStatus(
  { status, error, waits }: Pick<WorkflowRecord, 'status' | 'error' | 'waits'>,
  scope: 'workflow' | 'type',
  sinceMs: number,
): WorkflowChange {
  const message = status !== 'running' && error ? error.message : `paused until the ${scope} is unpaused`;
  const fields = { sinceMs: pausedSinceMs({ error }) ?? sinceMs };
  const paused = { name: PAUSED_ERROR_NAME, message, fields };
  return { status, waits, error: isBlockedByMistake({ status, error }) ? markMistake(paused) : paused };
}

/** A worker's view of the paused types. An idle worker reads it only while it knows of a pause. */
export class PausedTypes {
  readonly #records: WorkflowRecords;
  readonly #onRead: () => void;
  #sinceMsByName: ReadonlyMap<string, number> = new Map();
  #isStale = true;
  #reading: Promise<void> | undefined;

  constructor(records: WorkflowRecords, onRead: () => void) {
    this.#records = records;
    this.#onRead = onRead;
  }

  has(name: string): boolean {
    return this.#sinceMsByName.has(name);
  }

  sinceMs(name: string): number | undefined {
    return this.#sinceMsByName.get(name);
  }

  /** Call with each scan. @param isBusy whether activations are running, which do not ask again */
  expire(isBusy: boolean): void {
    this.#isStale = true;
    // The scan reports an outage of the store.
    if (isBusy || this.#sinceMsByName.size > 0) this.refresh('')?.catch(() => undefined);
  }

  /** Returns a promise if the view is old, or says that the type is paused. @throws store errors */
  refresh(name: string): Promise<void> | undefined {
    if (!this.#isStale && !this.has(name)) return undefined;
    return (this.#reading ??= this.#read().finally(() => (this.#reading = undefined)));
  }

  async #read(): Promise<void> {
    this.#sinceMsByName = await this.#records.typePauses.list();
    this.#isStale = false;
    this.#onRead();
  }
}
