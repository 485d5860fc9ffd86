// Limits the unread signals of a run, because a worker loads them all. To measure an inbox costs a read of all its rows,
// so a process does it only after it has sent the run a certain amount, and for as long as the run is full.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../core/base/bounded.js';
import { describeReservedSignalName } from '../../core/formats/engine-signals.js';
import { hasEnded } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { wrongStateError } from '../define/workflow-errors.js';
import { jsonBytesOf } from '../events/event-limits.js';
import { signalOfStartEvent, type EventMessage } from '../events/event-message.js';
import { workflowKeyString } from '../events/workflow-ids.js';
import type { MeasuredInbox } from '../storage/runs/runs.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';

const MAX_UNREAD_MIB = 32;
export const MAX_UNREAD_BYTES: number = MAX_UNREAD_MIB * 2 ** 20;
const MAX_UNMEASURED_BYTES = 256 * 1024;
const MAX_TRACKED_RUNS = 10_000;

export class UnreadSignalLimit {
  readonly #unmeasuredBytesByRun: LRUCache<string, number> = countedCache(MAX_TRACKED_RUNS);

  /** Call before an event is stored. @returns why the run cannot take its signal. @throws store errors */
  async check(key: WorkflowKey, event: EventMessage, records: WorkflowRecords): Promise<Error | undefined> {
    const signal = event.kind === 'start' ? signalOfStartEvent(event) : event;
    if (signal?.kind !== 'signal' || describeReservedSignalName(signal.name) !== undefined) return undefined;
    const run = workflowKeyString(key);
    const bytes = (this.#unmeasuredBytesByRun.get(run) ?? 0) + jsonBytesOf(signal);
    this.#unmeasuredBytesByRun.set(run, bytes);
    if (bytes < MAX_UNMEASURED_BYTES) return undefined;
    const outline = await records.runs.measureInbox(key);
    if (outline !== undefined && !hasEnded(outline.record.status) && outline.inboxBytes >= MAX_UNREAD_BYTES) {
      if (isAwaitedByFullRun(signal.name, outline)) return undefined;
      return wrongStateError(
        key,
        `has ${MAX_UNREAD_MIB} MiB of unread signals, which is the limit; send this signal again once the run has read them`,
      );
    }
    this.#unmeasuredBytesByRun.delete(run);
    return undefined;
  }
}

/** A run may need one signal before it reads the others. The next is rejected until the run has taken that one. */
function isAwaitedByFullRun(name: string | undefined, { record, newestEvent }: MeasuredInbox): boolean {
  const awaits = (signalName: string | undefined): boolean =>
    record.waits.some((wait) => wait.command === 'signal' && wait.name === signalName);
  return awaits(name) && newestEvent?.kind === 'signal' && !awaits(newestEvent.name);
}
