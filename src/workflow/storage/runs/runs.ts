// Creates, reads, lists and deletes workflows. An *outline* is a record or snapshot whose values are not decoded. Use it
// wherever the status, ids and times are enough, so that the work goes on when this process lacks the codec's key.
import { toError } from '../../../core/base/errors.js';
import { Semaphore } from '../../../core/base/async/semaphore.js';
import { ignoreDamagedOrUnreadable } from '../../../core/formats/damaged-data.js';
import { isUnreadableData } from '../../../core/formats/workflow-codec.js';
import { withCorrections } from '../../../core/formats/corrected-values.js';
import type { LeaseOffer } from '../../../ports/workflow/early-calls.js';
import type {
  HintedReadLimits,
  HintedWorkflowFilter,
  HintedWorkflowReader,
  HintedWorkflowRecord,
} from '../../../ports/workflow/omitted-values.js';
import type { StoreTraits } from '../../../ports/store-traits.js';
import type { WorkflowCount } from '../../../ports/workflow/workflow-progress.js';
import { createInitialState } from '../../../ports/workflow/workflow-state.js';
import type {
  DueQuestion,
  DueWorkflow,
  NewWorkflow,
  RestoredWorkflow,
  WorkflowEvent,
  WorkflowFilter,
  WorkflowKey,
  WorkflowRecord,
  WorkflowSnapshot,
  WorkflowStore,
} from '../../../ports/workflow/workflow-store.js';
import { jsonBytesOf } from '../../events/event-limits.js';
import { matchesOfCallback } from './callback-entries.js';
import { CANCELLATION_MATCHES, toCancellationExcerpt, type CancellationExcerpt } from './cancellation-excerpt.js';
import { withoutCrashCount } from './crash-counts.js';
import { isHistoryTooLarge } from './history-limits.js';
import type { SelectedSnapshot, SelectiveLimits } from '../snapshot-cache.js';
import { hasStartOptions, withStartOptions } from './start-options.js';
import type { StoreCalls } from '../store-calls.js';
import { pagesOf, removeRecord } from '../stored-records.js';

/** The PostgreSQL store groups the reads of journals up to this size. */
export const MAX_GROUPED_READ_BYTES: number = 256 * 1_024;

export type RunFilter = Omit<WorkflowFilter, 'after' | 'limit' | 'order'>;

export interface MeasuredInbox {
  readonly record: WorkflowRecord;
  readonly inboxBytes: number;
  readonly newestEvent: WorkflowEvent | undefined;
}

export class Runs {
  readonly #calls: StoreCalls;
  readonly #localMeasurements: Semaphore = new Semaphore(1);

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  /**
   * @param inbox the first events
   * @returns false if the id is taken
   */
  create(
    key: WorkflowKey,
    workflow: NewWorkflow,
    atMs: number,
    inbox: readonly WorkflowEvent[],
    leaseOffer?: LeaseOffer,
  ): Promise<boolean> {
    return this.#calls.write('starting a workflow', ({ store }) => {
      if (inbox.length === 0 && !hasStartOptions(workflow)) {
        return leaseOffer ? store.start(key, workflow, atMs, leaseOffer) : store.start(key, workflow, atMs);
      }
      const record = createInitialState(key, workflow, atMs);
      return store.restore(withStartOptions({ record, journal: [], inbox, isStart: true }, workflow));
    });
  }

  /** Stores a retry, a fork or the next run of an id. @returns false if another call was faster */
  restore(workflow: RestoredWorkflow): Promise<boolean> {
    return this.#calls.write('starting a workflow', ({ store }) => store.restore(workflow));
  }

  get(key: WorkflowKey): Promise<WorkflowRecord | undefined> {
    return this.#calls.read('reading a workflow', async ({ store }) => {
      const record = await store.get(key);
      return record && withoutCrashCount(record);
    });
  }

  /** Like `get`, but the input may be missing. */
  getWithoutInput(key: WorkflowKey): Promise<WorkflowRecord | undefined> {
    return this.#calls.read('reading a workflow', ({ store, traits }) => {
      const reader: HintedWorkflowReader = store;
      return traits.omitsValues ? reader.get(key, { omitsInput: true }) : reader.get(key);
    });
  }

  getOutline(key: WorkflowKey): Promise<WorkflowRecord | undefined> {
    return this.#calls.read('reading a workflow', ({ plain }) => plain.get(key));
  }

  /** Like `getOutline`, but the input, the result and the waits may be missing. */
  getWithoutValues(key: WorkflowKey): Promise<WorkflowRecord | undefined> {
    const limits = { matching: [], maxJournalBytes: 0 };
    return this.#calls.read('reading a workflow', async ({ plain, traits }) =>
      traits.omitsValues ? (await plain.read(key, limits))?.record : plain.get(key),
    );
  }

  /** Like `get`, but an unreadable record comes without its values, and its `error` says why. */
  async getOrOutline(key: WorkflowKey): Promise<WorkflowRecord | undefined> {
    try {
      return await this.get(key);
    } catch (error) {
      if (!isUnreadableData(error)) throw error;
      const record = await this.getOutline(key);
      if (record === undefined) return undefined;
      const { input: _input, result: _result, ...outline } = record;
      return { ...outline, waits: [], error: { name: 'Error', message: error.message } };
    }
  }

  /** Returns the record with its journal and inbox. */
  read(
    key: WorkflowKey,
    limits?: Pick<SelectiveLimits, 'maxJournalBytes' | 'selectsEntry'>,
  ): Promise<SelectedSnapshot | undefined> {
    return this.#calls.read('reading a workflow', async ({ store }) => {
      const snapshot = await store.read(key, limits);
      if (snapshot === undefined) return undefined;
      const { record, journal } = snapshot;
      return {
        ...snapshot,
        record: record.error === undefined ? record : withoutCrashCount(record),
        journal: withCorrections(journal),
      };
    });
  }

  /** Returns the status of the run, and at least the entries and events that concern the callback. */
  readCallback(key: WorkflowKey, token: string): Promise<WorkflowSnapshot | undefined> {
    return this.#calls.read('reading a workflow', ({ store }) =>
      store.read(key, { matching: matchesOfCallback(token) }),
    );
  }

  async readCancellation(key: WorkflowKey): Promise<CancellationExcerpt | undefined> {
    const limits = { matching: CANCELLATION_MATCHES };
    const snapshot = await this.#calls.read('reading a workflow', ({ plain }) => plain.read(key, limits));
    return snapshot && toCancellationExcerpt(snapshot);
  }

  /** Like `read`, but a short history shares its statement with concurrent reads. A long one takes a second call. */
  async readInGroup(key: WorkflowKey): Promise<WorkflowSnapshot | undefined> {
    try {
      return await this.read(key, { maxJournalBytes: MAX_GROUPED_READ_BYTES });
    } catch (error) {
      if (!isHistoryTooLarge(toError(error))) throw error;
      return this.read(key);
    }
  }

  /** The same for `readCancellation`, which also passes over most damaged entries. */
  async readCancellationInGroup(key: WorkflowKey): Promise<CancellationExcerpt | undefined> {
    const limits = { maxJournalBytes: MAX_GROUPED_READ_BYTES, maxInboxBytes: MAX_GROUPED_READ_BYTES };
    const snapshot = await this.#calls
      .read('reading a workflow', ({ plain }) => plain.read(key, limits))
      .catch(ignoreDamagedOrUnreadable);
    const isWhole =
      snapshot !== undefined && (snapshot.omittedJournalBytes ?? snapshot.omittedInboxBytes) === undefined;
    return isWhole ? toCancellationExcerpt(snapshot) : this.readCancellation(key);
  }

  readOutline(key: WorkflowKey, limits?: { readonly maxJournalBytes: number }): Promise<WorkflowSnapshot | undefined> {
    return this.#calls.read('reading a workflow', ({ snapshots }) => snapshots.read(key, limits));
  }

  /** Like `readOutline`, but shares its statement as `readInGroup` does. */
  async readOutlineInGroup(key: WorkflowKey): Promise<WorkflowSnapshot | undefined> {
    const snapshot = await this.readOutline(key, { maxJournalBytes: MAX_GROUPED_READ_BYTES });
    return snapshot?.omittedJournalBytes === undefined ? snapshot : this.readOutline(key);
  }

  /** Returns the outline of a workflow and the size of its unread events, of which it loads only the newest. */
  async measureInbox(key: WorkflowKey): Promise<MeasuredInbox | undefined> {
    const limits = { maxJournalBytes: 0, maxInboxBytes: 0 };
    const snapshot = await this.#calls.read('reading workflow events', ({ plain }) => plain.read(key, limits));
    if (snapshot === undefined) return undefined;
    const { record, inbox, omittedInboxBytes = 0 } = snapshot;
    return { record, inboxBytes: omittedInboxBytes, newestEvent: inbox.at(-1) };
  }

  /** Returns the size of a run without loading its journal and unread events. It may be Infinity for a large input. */
  measure(key: WorkflowKey): Promise<number> {
    return this.#calls.read('reading a workflow', ({ plain, traits: { omitsValues, acceptsListHints } }) => {
      const limits: HintedReadLimits = {
        maxJournalBytes: 0,
        maxInboxBytes: 0,
        ...(omitsValues && { omitsLargeValues: true }),
      };
      const measure = async (): Promise<number> => sizeOf(await plain.read(key, limits));
      // The other built-in stores return the whole input, and gain nothing from concurrent reads.
      return acceptsListHints && !omitsValues ? this.#localMeasurements.run(measure) : measure();
    });
  }

  /** Reads workflows concurrently, under one timeout. Each succeeds or fails on its own. */
  readAll(
    keys: readonly WorkflowKey[],
    limits: { readonly maxJournalBytes: number },
  ): Promise<readonly PromiseSettledResult<WorkflowSnapshot | undefined>[]> {
    return this.#calls.read('reading workflows', ({ store }) =>
      Promise.allSettled(keys.map((key) => store.read(key, limits))),
    );
  }

  /** Without `name`, the page includes internal records. */
  list({ omitsValues, ...filter }: HintedWorkflowFilter): Promise<readonly WorkflowRecord[]> {
    return this.#calls.read('listing workflows', async ({ store, traits }) => {
      const records = await store.list(omitsValues === true ? withoutValues(filter, traits) : filter);
      return records.map(withoutCrashCount);
    });
  }

  /** Returns undefined if a record of the page is larger than `maxRecordBytes`, or if the store cannot tell. */
  listIfSmall(filter: WorkflowFilter, maxRecordBytes: number): Promise<readonly WorkflowRecord[] | undefined> {
    const hinted: HintedWorkflowFilter = { ...filter, omitsValues: true, maxWholeRecordBytes: maxRecordBytes };
    return this.#calls.read('listing workflows', async ({ store, traits }) => {
      if (!traits.acceptsListHints) return undefined;
      const records: readonly HintedWorkflowRecord[] = await store.list(hinted);
      return records.some(({ hasOmittedValues }) => hasOmittedValues) ? undefined : records;
    });
  }

  listOutlines(filter: WorkflowFilter): Promise<readonly WorkflowRecord[]> {
    return this.#calls.read('listing workflows', ({ plain }) => plain.list(filter));
  }

  /** Yields every match, oldest first. */
  pages(filter: RunFilter): AsyncGenerator<readonly WorkflowRecord[]> {
    return pagesOf(filter, (request) => this.list(request));
  }

  outlinePages(filter: RunFilter): AsyncGenerator<readonly WorkflowRecord[]> {
    return pagesOf(filter, (request) => this.listOutlines(request));
  }

  /** Like `outlinePages`, but the inputs and results may be missing. */
  pagesWithoutValues(filter: RunFilter): AsyncGenerator<readonly WorkflowRecord[]> {
    return pagesOf(filter, (request) =>
      this.#calls.read('listing workflows', ({ plain, traits }) => plain.list(withoutValues(request, traits))),
    );
  }

  listBlocked(page: Pick<WorkflowFilter, 'after' | 'limit'>): Promise<readonly WorkflowRecord[]> {
    return this.#calls.read('listing blocked workflows', ({ store }) => store.list({ status: 'blocked', ...page }));
  }

  /** Returns the outlines of running workflows, whose `waits` show which are queued for a permit. */
  listPossiblyQueued(filter: Omit<WorkflowFilter, 'status'>): Promise<readonly WorkflowRecord[]> {
    return this.#calls.read('listing queued workflows', ({ plain }) => plain.list({ ...filter, status: 'running' }));
  }

  /** Returns the workflows and controllers that a worker should activate. */
  scanDue(question: DueQuestion): Promise<readonly DueWorkflow[]> {
    const access = question.claim === undefined ? 'read' : 'write';
    return this.#calls[access]('scanning for due workflows', ({ store }) => store.due(question));
  }

  listOverdue(question: Omit<DueQuestion, 'claim'>): Promise<readonly DueWorkflow[]> {
    return this.#calls.read('listing overdue workflows', ({ store }) => store.due(question));
  }

  countUnfinished(names: readonly string[]): Promise<readonly WorkflowCount[]> {
    return this.#calls.read('counting workflows', ({ store }) => store.count(names));
  }

  /** Like `countUnfinished`, with the `waiting` figures. It reads every unfinished workflow. */
  countWaiting(names: readonly string[]): Promise<readonly WorkflowCount[]> {
    return this.#calls.read('counting workflows', ({ store, now }) => store.count(names, now()));
  }

  /** Estimates the position of a queued workflow. */
  countAhead(record: WorkflowRecord): Promise<number> {
    return this.#calls.read('counting workflows', ({ plain }) => plain.countAhead(record));
  }

  /** @returns false if it is unfinished or missing */
  deleteEnded(key: WorkflowKey): Promise<boolean> {
    return this.#calls.write('deleting a workflow', ({ store }) => store.delete(key));
  }

  /** Deletes a workflow or an internal record in any state. */
  remove(key: WorkflowKey): Promise<boolean> {
    return this.#calls.write('deleting a workflow', (connection) => removeRecord(connection, key));
  }

  /** @returns the number of workflows */
  purge(request: Parameters<WorkflowStore['purge']>[0]): Promise<number> {
    return this.#calls.write('purging finished workflows', ({ store }) => store.purge(request));
  }
}

function withoutValues(filter: WorkflowFilter, { acceptsListHints }: StoreTraits): HintedWorkflowFilter {
  return acceptsListHints ? { ...filter, omitsValues: true } : filter;
}

/** @param snapshot has omitted its journal and its inbox */
function sizeOf(snapshot: WorkflowSnapshot | undefined): number {
  if (snapshot === undefined) return 0;
  const { omittedJournalBytes = 0, omittedInboxBytes = 0 } = snapshot;
  const record: HintedWorkflowRecord = snapshot.record;
  return record.hasOmittedValues ? Infinity : jsonBytesOf(record) + omittedJournalBytes + omittedInboxBytes;
}
