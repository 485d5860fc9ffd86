// Durable storage for workflows. Each key (name and id) has an inbox, a journal, a wake time, outgoing messages and a
// lease.
//
// Calls are atomic, and serialized per key. A resolved call is as durable as the store guarantees. A rejected call may
// have taken effect and may be retried. Reads return copies, and all values are JSON-safe.
//
// `acquire` grants the lease with an epoch above all earlier ones for the key. Regardless of clocks, a write needs the
// newest epoch and the current version, so a stalled or disconnected owner cannot write after a takeover. The caller
// supplies the time (`nowMs`), but a store shared by several machines may use its own clock. Epochs must keep
// growing when a key is deleted or purged and then reused.
import type { RecordedMessage } from '../../core/formats/recorded-outcome.js';
import type {
  JournalEntry,
  JournalError,
  RunStartOptions,
  Wake,
  WorkflowEndStatus,
  WorkflowStatus,
  WorkflowWait,
  Acceptance,
  DeclaredFields,
} from '../../core/formats/workflow-journal.js';
import type { WorkflowCount } from './workflow-progress.js';

export interface WorkflowKey {
  readonly name: string;
  readonly id: string;
}

/** The parent that waits for a child. `run` and `at` identify the command that started the child. */
export interface WorkflowParent extends WorkflowKey {
  readonly run: number;
  readonly at: number;
  /** The parent or one of its ancestors has used `compensate`. */
  readonly isSaga?: true | undefined;
}

/** Facts about a start, which a store copies to the record. */
interface StartFacts extends RunStartOptions {
  /** The tick of the schedule that started the workflow, in epoch milliseconds. */
  readonly scheduledMs?: number | undefined;
  /** When the message was published whose trigger started the workflow. */
  readonly triggerMs?: number | undefined;
  /** The `eventId` of the start, if the process that stored it knew no `idReuse` option. */
  readonly startEventId?: string | undefined;
  /** A worker whose schema drops one of these input fields leaves the run to another release. */
  readonly declaredFields?: DeclaredFields | undefined;
  /** Proof that the schema accepted the input of the run with this seed. Only workers read it. */
  readonly acceptedInput?: (Acceptance & { readonly seed: string }) | undefined;
}

/** The initial data of a workflow. @advanced */
export interface NewWorkflow extends StartFacts {
  /** The version of the workflow definition. */
  readonly version: number;
  readonly input?: unknown;
  /** Seeds the workflow's random values. */
  readonly seed: string;
  /** Search attributes. */
  readonly attributes: Readonly<Record<string, string>>;
  readonly parent?: WorkflowParent | undefined;
  /** The seed of the parent's run. It distinguishes parents that reuse an id. */
  readonly parentSeed?: string | undefined;
  /** Telemetry context, such as a trace context. */
  readonly context?: Readonly<Record<string, string>> | undefined;
  /** Orders the starts that one process made in the same millisecond. Absent for the first. */
  readonly startRank?: number | undefined;
  /** Identifies the start, across `continueAsNew` and retries. With id reuse, it is the id of the start's event. */
  readonly startId?: string | undefined;
}

/** An event sent to a workflow. */
export interface WorkflowEvent {
  /** Unique within the workflow, and stable across retries. The store drops events with an id that it remembers. */
  readonly eventId: string;
  readonly kind: 'signal' | 'cancel' | 'terminate' | 'resume' | 'child-ended' | 'step-done';
  /** The signal name. */
  readonly name?: string | undefined;
  /** The signal payload, or the result of a child or remote step. */
  readonly payload?: unknown;
  /** The versions whose schemas accepted the signal. */
  readonly accepted?: readonly Acceptance[] | undefined;
  /** When the broker confirmed the event, if it came through the event topic. Deadlines go by this time. */
  readonly publishedMs?: number | undefined;
  /** The sender of this signal does not care whether the run reads it. */
  readonly isOptional?: true | undefined;
  /** The message behind the signal, if its trigger has `onLate`. It is user data, like `payload`. */
  readonly triggerCopy?: unknown;
  /** Restricts the event to the run of this start. The worker checks it. */
  readonly startId?: string | undefined;
  /** A cancellation or termination that leaves alone the starts which wait for the end of the run. */
  readonly sparesNextRun?: true | undefined;
  /** Telemetry context, such as a trace context. */
  readonly context?: Readonly<Record<string, string>> | undefined;
}

/** @advanced */
export interface InboxEvent extends WorkflowEvent {
  /** The position in the inbox. Increasing, and never 0. */
  readonly seq: number;
  readonly atMs: number;
}

/** A summary of a workflow's state. */
export interface WorkflowRecord extends WorkflowKey, StartFacts {
  readonly version: number;
  readonly status: WorkflowStatus;
  /** Starts at 1 and increases with each `continueAsNew` and each retry. */
  readonly run: number;
  /** How often the workflow was retried. Absent if never. */
  readonly retries?: number | undefined;
  /** When the workflow was last retried. Its timeout counts from then. */
  readonly retriedMs?: number | undefined;
  /** For a workflow that started over under the same id: the number of earlier runs, which `flow.run` does not count. */
  readonly runOffset?: number | undefined;
  readonly input?: unknown;
  readonly seed: string;
  readonly attributes: Readonly<Record<string, string>>;
  readonly parent?: WorkflowParent | undefined;
  readonly parentSeed?: string | undefined;
  /** The telemetry context from the start of the workflow. */
  readonly context?: Readonly<Record<string, string>> | undefined;
  readonly createdMs: number;
  readonly startRank?: number | undefined;
  readonly startId?: string | undefined;
  /** When the run began or, if it is delayed, when it begins. */
  readonly runStartedMs: number;
  /** The calls of `wake` that have moved the delayed start, in order: the first one, and up to 99 of the latest. */
  readonly startWakes?: readonly Wake[] | undefined;
  readonly endedMs?: number | undefined;
  /** The result of a completed workflow. */
  readonly result?: unknown;
  /** Why it failed, or why it is cancelled, stuck, blocked or paused. */
  readonly error?: JournalError | undefined;
  /** The first 100 pending commands, and any further steps with a heartbeat or a permit, as of the last write. */
  readonly waits: readonly WorkflowWait[];
  /** When to wake the workflow. Absent if only an event can wake it. */
  readonly wakeMs?: number | undefined;
}

/** The data needed to resume a workflow. @advanced */
export interface WorkflowSnapshot {
  readonly record: WorkflowRecord;
  /** The entries of the current run, in order. */
  readonly journal: readonly JournalEntry[];
  /** Unconsumed events, in arrival order. */
  readonly inbox: readonly InboxEvent[];
  /** The size of the journal, if it was left out because of `maxJournalBytes`. */
  readonly omittedJournalBytes?: number | undefined;
  /** The size of the unconsumed events, if `inbox` has only the newest of them because of `maxInboxBytes`. */
  readonly omittedInboxBytes?: number | undefined;
  /** Set if `read` was given `since`. */
  readonly positions?:
    | {
        /** A store may keep several entries in one row. This is the position of the last returned row, or 0. */
        readonly lastRowSeq: number;
        /** The number of entries in that row. */
        readonly lastRowLength: number;
        /** The unconsumed events up to `since.inboxSeq`, as ascending, inclusive ranges of consecutive `seq`. */
        readonly inboxRanges: readonly (readonly [first: number, last: number])[];
      }
    | undefined;
}

/** @advanced */
export interface AcquiredWorkflow extends WorkflowSnapshot {
  readonly epoch: number;
  /** The `expectedVersion` for the next write. */
  readonly writeVersion: number;
  /** Whether the previous lease expired without a release. */
  readonly wasTakenOver: boolean;
}

/** @advanced */
export interface LeaseRequest {
  /** Identifies this process. */
  readonly owner: string;
  readonly nowMs: number;
  readonly leaseMs: number;
}

/** Identifies a workflow definition. */
export type WorkflowVersion = Pick<WorkflowRecord, 'name' | 'version'>;

/** @advanced */
export interface AcquireRequest extends LeaseRequest {
  /** Only workflows with one of these definitions. @default any */
  readonly versions?: readonly WorkflowVersion[] | undefined;
  /** Identifies the journal that the owner has cached. @default nothing */
  readonly known?: KnownWorkflow | undefined;
  /** The owner will fetch these parts with the `since` option of `read`. A store may return them anyway. @default neither */
  readonly omits?: { readonly journal: boolean; readonly inbox: boolean } | undefined;
  /**
   * Leaves out a journal whose JSON is larger, so that it cannot exhaust the heap. Only a store in this process's memory
   * may ignore this. @default no limit
   */
  readonly maxJournalBytes?: number | undefined;
  /** If the JSON of the events to return is larger, the answer has only the newest, and their size. @default no limit */
  readonly maxInboxBytes?: number | undefined;
}

/** @advanced */
export interface KnownWorkflow {
  readonly seed: string;
  readonly writeVersion: number;
}

/** @advanced */
export interface OutgoingRequest extends LeaseRequest {
  readonly limit: number;
  /** Workflows to exclude, because the relay cannot send their messages at present. @default none */
  readonly exceptWorkflows?: readonly WorkflowKey[] | undefined;
}

/** An outgoing message of a workflow. @advanced */
export interface OutgoingRow {
  /** Unique; the message carries it as `pulsework-message-id`, so that receivers recognise a repeat. */
  readonly messageId: string;
  readonly message: RecordedMessage;
}

/** @advanced */
export interface TakenOutgoing extends OutgoingRow {
  readonly key: WorkflowKey;
}

/** The chunks of one write to a workflow's streams. A store keeps it as JSON, and reads none of its fields. @advanced */
export interface StreamBatch {
  /** Distinguishes batches that have had the same position, as after a database restore. */
  readonly id: string;
  /** Identifies the start of the workflow. */
  readonly start: string;
  readonly run: number;
  /** When it was written. Releases up to 1.9.0 do not set it. */
  readonly atMs?: number | undefined;
  readonly items: unknown;
}

/** @advanced */
export interface StoredStreamBatch extends StreamBatch {
  /** The position among the batches of the workflow. A positive integer that increases, possibly with gaps. */
  readonly seq: number;
  /** Set on the last batch of a page that has reached `maxBytes`. */
  readonly fillsPage?: true | undefined;
}

/** @advanced */
export interface StreamRange {
  /** Inclusive. */
  readonly fromSeq: number;
  readonly limit: number;
  /**
   * Ends the page with the batch that brings its JSON to this size, but not before the second batch.
   * @default no limit
   */
  readonly maxBytes?: number | undefined;
}

/** The workflow's state after a write. @advanced */
export type WorkflowChange =
  | {
      readonly status: 'running' | 'blocked' | 'stuck';
      readonly waits: readonly WorkflowWait[];
      readonly error?: JournalError | undefined;
    }
  | {
      readonly status: WorkflowEndStatus;
      readonly result?: unknown;
      readonly error?: JournalError | undefined;
    }
  /**
   * Restarts the method with an empty journal and keeps the inbox. Forgets all but the newest 1,000 consumed event ids.
   * No other write to an unfinished workflow may forget them.
   */
  | { readonly status: 'continued'; readonly input?: unknown; readonly seed: string; readonly version: number };

/** @advanced */
export interface WorkflowWrite {
  readonly epoch: number;
  readonly expectedVersion: number;
  readonly nowMs: number;
  /** Added to the journal. */
  readonly entries: readonly JournalEntry[];
  /** The `seq` of each consumed event. */
  readonly consumed: readonly number[];
  readonly outgoing: readonly OutgoingRow[];
  readonly change: WorkflowChange;
  /** Added to the batches that `readStream` returns, whatever the change is. @default none */
  readonly streamBatches?: readonly StreamBatch[] | undefined;
  /** Replaces all search attributes. @default unchanged */
  readonly attributes?: Readonly<Record<string, string>> | undefined;
  /**
   * Replaces these fields of the record. If a store ignores this, `wake` cannot move a delayed start.
   * @default unchanged
   */
  readonly movedStart?: Pick<WorkflowRecord, 'startAtMs' | 'runStartedMs' | 'retriedMs' | 'startWakes'> | undefined;
  /**
   * Releases the lease until `wakeMs` or the next event, unless an unconsumed event arrived after `seen`. Ending the
   * workflow always releases the lease.
   * @default the lease is kept
   */
  readonly release?: { readonly seen: number; readonly wakeMs?: number | undefined } | undefined;
  /** Asks for `inboxSeq` in the answer, which can save an inbox read. A store may ignore this. @default false */
  readonly reportsInbox?: boolean | undefined;
  /**
   * For a write that ends the workflow: keeps the event ids and the unconsumed events until the workflow is deleted or
   * restored. The answer has an `inboxSeq` above `release.seen` if an event arrived since.
   * @default the inbox is emptied
   */
  readonly keepsInbox?: boolean | undefined;
  /**
   * For a write that ends the workflow: if an unconsumed event arrived after `release.seen`, nothing changes, and the
   * answer has `released: false` and the current version. @default false
   */
  readonly unlessNewEvent?: boolean | undefined;
}

/** @advanced */
export interface WriteAnswer {
  readonly writeVersion: number;
  /** If false despite `release`, a new event has arrived and the lease is still held. */
  readonly released: boolean;
  /** The `seq` of the newest event, or 0. Consumed events may count. */
  readonly inboxSeq?: number | undefined;
}

export interface WorkflowFilter {
  /** @default workflows of any name */
  readonly name?: string | undefined;
  /** @default workflows with any status */
  readonly status?: WorkflowStatus | undefined;
  /** All of these attributes must match. */
  readonly attributes?: Readonly<Record<string, string>> | undefined;
  /** Epoch milliseconds, inclusive. */
  readonly createdFromMs?: number | undefined;
  /** Epoch milliseconds, exclusive. */
  readonly createdBeforeMs?: number | undefined;
  /** `newest` reverses the order. @default 'oldest' */
  readonly order?: 'oldest' | 'newest' | undefined;
  /** The last record of the previous page. */
  readonly after?: Pick<WorkflowRecord, 'createdMs' | 'name' | 'id'> | undefined;
  /** The maximum number of records. `workflows.list` defaults to 100. */
  readonly limit: number;
}

/** @advanced */
export interface DueQuestion {
  /** Only workflows of these names. */
  readonly names: readonly string[];
  /** Only workflows with one of these definitions. @default any */
  readonly versions?: readonly WorkflowVersion[] | undefined;
  /** The latest wake time to include. */
  readonly beforeMs: number;
  readonly limit: number;
  /**
   * Hides the returned workflows from other calls with `claim`, until `forMs` after they are due or after `nowMs`,
   * whichever is later. A claim does not prevent `acquire`. Requires `claimsDue`. @default no claim
   */
  readonly claim?: { readonly nowMs: number; readonly forMs: number } | undefined;
}

/** @advanced */
export interface DueWorkflow extends WorkflowKey {
  readonly wakeMs: number;
}

/** @advanced */
export interface WorkflowNews {
  readonly ended: boolean;
  /** Set if `announce` caused the report. */
  readonly isAnnounced?: boolean | undefined;
  /** The `seq` of the newest event, or 0. Consumed events may count. */
  readonly inboxSeq: number;
  /** The version of the latest write. The store reports it after each write of stream batches. */
  readonly writeVersion?: number | undefined;
}

/** Reports changes made by any process. Reports only reduce latency: they may be repeated, late or lost. @advanced */
export interface WorkflowChanges {
  /**
   * Calls `listener` after the workflow ends, receives an event or writes to a stream.
   * @param intervalMs the delay that the caller accepts, for stores that poll; 0 if it waits for an answer
   * @returns the function that stops watching. Calling it twice is allowed.
   */
  watch(key: WorkflowKey, intervalMs: number, listener: (news: WorkflowNews) => void): () => void;
  /** Tells the watchers of a workflow that something new is stored for them, such as the answer to an update. */
  announce(key: WorkflowKey): void;
}

/** A run that begins with a journal: a retry, a fork or a start with options. @advanced */
export interface RestoredWorkflow {
  /** The complete record. Its status is `running`. */
  readonly record: Omit<WorkflowRecord, 'wakeMs'>;
  readonly journal: readonly JournalEntry[];
  /** The first events of the inbox, in order. They arrive at `runStartedMs`. @default none */
  readonly inbox?: readonly WorkflowEvent[] | undefined;
  /** The seed of the ended workflow to replace. @default the key must be unused */
  readonly replacesSeed?: string | undefined;
  /**
   * Remembers the newest 1,000 event ids of the replaced workflow. `inbox` may repeat them.
   * @default they are forgotten
   */
  readonly keepsEventIds?: boolean | undefined;
  /** Exceptions to `keepsEventIds`. @default none */
  readonly forgetsEventIds?: readonly string[] | undefined;
  /**
   * The workflow receives every signal that is buffered for its key at `createdMs`, as with `start`.
   * @default a buffered cancellation is dropped
   */
  readonly isStart?: boolean | undefined;
}

/** A test of the JSON text of a journal entry or an event. @advanced */
export interface TextMatch {
  readonly contains: string;
  readonly lacks?: string | undefined;
}

/** @advanced */
export interface ReadLimits extends Pick<AcquireRequest, 'maxJournalBytes' | 'maxInboxBytes'> {
  /**
   * The caller needs only the entries and events that pass one of these tests, and not the record's input, result or
   * waits. A store may return more. @default everything
   */
  readonly matching?: readonly TextMatch[] | undefined;
  /**
   * Leaves out what the caller has: the journal rows before `journalSeq`, and the events before the last unconsumed one
   * up to `inboxSeq`. The answer must then have `positions`. Not combined with `matching`.
   * @default everything is read
   */
  readonly since?: { readonly journalSeq: number; readonly inboxSeq: number } | undefined;
}

/** A signal whose workflow did not start in time. @advanced */
export interface ExpiredSignal {
  /** Undefined if an earlier release has kept only a hash of a long key. */
  readonly key: WorkflowKey | undefined;
  /** Its `seq` is unique among all buffered signals. */
  readonly event: InboxEvent;
}

/** A store that was opened for reading. */
export type WorkflowReader = Pick<WorkflowStore, 'get' | 'read' | 'list' | 'count' | 'close'>;

/**
 * Stores workflows. Calls fail with ILLEGAL_STATE before `open` and ALREADY_CLOSED after the last `close`.
 * @throws PulseworkError STORE_LOCKED, STORE_FULL, STORE_NOT_WRITABLE: nothing has changed; STORE_FAILED,
 *   STORE_UNREACHABLE: it may have happened.
 */
export interface WorkflowStore {
  /** For logs and errors, e.g. `sqlite /var/lib/billing/workflows.db`. */
  readonly name: string;
  /** Lets callers learn of results, events and stream chunks without polling. */
  readonly changes: WorkflowChanges;
  /** Whether `due` honours `claim`. Only a store that several machines share gains by it. @default false */
  readonly claimsDue?: boolean | undefined;
  /** Opens the store, creating it if necessary. Each `open` needs one `close`. */
  open(): Promise<void>;
  /**
   * Opens a separate reader that creates, migrates and writes nothing. Returns undefined if the tables do not exist.
   * @internal
   */
  openReadOnly?(): Promise<WorkflowReader | undefined>;
  /** Extra calls are allowed. */
  close(): Promise<void>;
  /**
   * The store's time in epoch milliseconds. Workers read it every few seconds, and base leases, timers and schedules on
   * it. Without this method, each worker uses its own clock.
   */
  now?(): Promise<number>;

  /**
   * Creates a workflow that is due immediately and receives any signals buffered for its key. Returns false and changes
   * nothing if the key exists, even if that workflow has ended.
   */
  start(key: WorkflowKey, workflow: NewWorkflow, nowMs: number): Promise<boolean>;
  /**
   * Adds an event to the inbox and makes the workflow due now or, if it is leased, when the lease ends. Returns `known`
   * for a duplicate id, and `ended` (dropping the event) for an ended workflow. If the workflow does not exist, a
   * signal is buffered for `keepMs` (`added`) and other events are dropped (`unknown`). Concurrent calls for a record whose
   * name begins with `pulsework/` take effect in call order.
   */
  append(
    key: WorkflowKey,
    event: WorkflowEvent,
    times: { readonly nowMs: number; readonly keepMs: number },
  ): Promise<'added' | 'known' | 'ended' | 'unknown'>;

  /**
   * Leases and reads an unfinished workflow whose lease is free or expired. Otherwise returns undefined. The wake time
   * becomes the lease expiry, so that a scan finds the workflow if the owner crashes. The journal may be omitted if
   * `known` is current.
   */
  acquire(key: WorkflowKey, lease: AcquireRequest): Promise<AcquiredWorkflow | undefined>;
  /**
   * Extends the lease, even an expired one. Returns undefined and changes nothing if `epoch` is not the newest.
   * @returns the `seq` of the newest unconsumed event, or 0.
   */
  renew(
    key: WorkflowKey,
    epoch: number,
    lease: Omit<LeaseRequest, 'owner'>,
  ): Promise<{ readonly inboxSeq: number } | undefined>;
  /** Returns the unconsumed events after `afterSeq`, in order. */
  inbox(key: WorkflowKey, afterSeq: number): Promise<readonly InboxEvent[]>;
  /**
   * Updates a workflow. Repeating a successful write (same epoch and `expectedVersion`) returns the same result and has
   * no further effect.
   * @throws PulseworkError WORKFLOW_LEASE_LOST if the epoch or version is stale, or the workflow has ended.
   */
  write(key: WorkflowKey, write: WorkflowWrite): Promise<WriteAnswer>;

  /** Returns workflows due by `beforeMs`, earliest first. A leased workflow is due when its lease expires. */
  due(question: DueQuestion): Promise<readonly DueWorkflow[]>;

  /**
   * Leases outgoing messages to `owner`, in write order. To preserve order, skips a workflow if another owner holds one
   * of its earlier messages.
   */
  takeOutgoing(request: OutgoingRequest): Promise<readonly TakenOutgoing[]>;
  /** Deletes sent messages. Ignores unknown ids. */
  sent(messageIds: readonly string[]): Promise<void>;

  /** Returns undefined if the workflow does not exist. */
  get(key: WorkflowKey): Promise<WorkflowRecord | undefined>;
  /** Reads a workflow without leasing it. Returns undefined if it does not exist. */
  read(key: WorkflowKey, limits?: ReadLimits): Promise<WorkflowSnapshot | undefined>;
  /** Returns workflows sorted by creation time, then name and id. */
  list(filter: WorkflowFilter): Promise<readonly WorkflowRecord[]>;
  /**
   * Counts unfinished workflows by name and status. Omits zero counts.
   * @param nowMs asks for the `waiting` figures as of this time
   */
  count(names: readonly string[], nowMs?: number): Promise<readonly WorkflowCount[]>;
  /** Counts the running workflows of the record's name whose first wait is the same, and whose run began earlier. */
  countAhead(record: WorkflowRecord): Promise<number>;
  /** Deletes workflows that ended before `endedBeforeMs`, and returns their number. It deletes no buffered signal. */
  purge(times: {
    readonly nowMs: number;
    readonly endedBeforeMs: number;
    readonly limit: number;
    /** Only workflows of these names. A store that ignores this must not be shared by services. @default any */
    readonly names?: readonly string[] | undefined;
  }): Promise<number>;

  /**
   * Stores a workflow with the given journal and inbox, due at `runStartedMs`. A replaced workflow keeps its epoch and
   * its unsent messages, and its write version increases.
   * @returns false, and changes nothing, if the condition of `replacesSeed` does not hold
   */
  restore(workflow: RestoredWorkflow): Promise<boolean>;
  /** Returns buffered signals that have expired by `nowMs`, in the order of `seq`, even if their workflow has started since. */
  listExpiredSignals(request: {
    readonly nowMs: number;
    readonly afterSeq: number;
    readonly limit: number;
    /** Ends the page with the signal that brings its JSON to this size. @default no limit */
    readonly maxBytes?: number | undefined;
  }): Promise<readonly ExpiredSignal[]>;
  /** Ignores unknown positions. */
  deleteBufferedSignals(seqs: readonly number[]): Promise<void>;
  /** Deletes an ended workflow, but not its unsent messages. Returns false if it is unfinished or does not exist. */
  delete(key: WorkflowKey): Promise<boolean>;
  /**
   * Returns the stream batches of a workflow in write order, or none if it does not exist. `purge` and `delete` remove
   * the batches with their workflow. So does `restore`, unless the new record has `retries`.
   */
  readStream(key: WorkflowKey, range: StreamRange): Promise<readonly StoredStreamBatch[]>;
  /** Deletes the stream batches before a position. The others keep their positions. The newest batch is never among them. */
  trimStream(key: WorkflowKey, beforeSeq: number): Promise<void>;
}

/** The calls that reach the database. */
export const WORKFLOW_STORE_METHODS = [
  'start',
  'append',
  'acquire',
  'renew',
  'inbox',
  'write',
  'due',
  'takeOutgoing',
  'sent',
  'get',
  'read',
  'list',
  'count',
  'countAhead',
  'purge',
  'restore',
  'listExpiredSignals',
  'deleteBufferedSignals',
  'delete',
  'readStream',
  'trimStream',
] as const satisfies readonly (keyof WorkflowStore)[];
