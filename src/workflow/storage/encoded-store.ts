// Applies the workflow codec between the engine and a store. Everything that a store filters or sorts by stays plain.
// Without a codec, reads still reject encoded data, so that a worker leaves it to the others instead of misreading it.
import { PulseworkError, toError } from '../../core/base/errors.js';
import { decodeValue, encodeValue, isEncoded, type WorkflowCodec } from '../../core/formats/workflow-codec.js';
import type { JournalEntry, JournalError, WorkflowWait, Acceptance } from '../../core/formats/workflow-journal.js';
import type { EarlyCallStore, LeaseOffer } from '../../ports/workflow/early-calls.js';
import type {
  RestoredWorkflow,
  StoredStreamBatch,
  WorkflowEvent,
  WorkflowKey,
  WorkflowRecord,
  WorkflowSnapshot,
  WorkflowStore,
  WorkflowWrite,
} from '../../ports/workflow/workflow-store.js';
import { inputAcceptanceOf, withoutInputAcceptance } from '../values/accepted-values.js';
import { answerNamesIn } from './runs/callback-entries.js';
import { encodeRow } from './encoded-rows.js';
import { historyTooLargeError, inboxTooLargeError } from './runs/history-limits.js';
import type { PlainDataWarning } from './plain-data-warning.js';
import { STEP_LIMITER_NAME } from './internal/record-kinds.js';
import type { SnapshotReader } from './snapshot-cache.js';
import { withoutFence } from './runs/start-options.js';
import { withNotedStarts } from './internal/waiting-starts.js';

/** The fields with user data that records, new workflows and changes share. */
interface RecordPayloads {
  readonly input?: unknown;
  readonly result?: unknown;
  readonly error?: JournalError | undefined;
  readonly waits?: readonly WorkflowWait[];
  readonly acceptedInput?: Acceptance | undefined;
}

/** Wraps the calls. Read the time from the store itself. */
export function withPayloadCodec(
  store: WorkflowStore & EarlyCallStore,
  codec: WorkflowCodec | undefined,
  plainDataWarning?: PlainDataWarning,
  maxJournalBytes?: number,
  snapshots: SnapshotReader = store,
): WorkflowStore & EarlyCallStore {
  const decoder = new PayloadDecoder(codec);
  const encoder = codec && new PayloadEncoder(codec);
  const encoderFor = ({ name }: WorkflowKey): PayloadEncoder | undefined =>
    name === STEP_LIMITER_NAME ? undefined : encoder;
  const warningFor = ({ name }: WorkflowKey): PlainDataWarning | undefined =>
    name === STEP_LIMITER_NAME ? undefined : plainDataWarning;
  return {
    name: store.name,
    open: () => store.open(),
    close: () => store.close(),
    renew: (...args) => store.renew(...args),
    due: (question) => store.due(question),
    takeOutgoing: (request) => store.takeOutgoing(request),
    sent: (messageIds) => store.sent(messageIds),
    count: (...args) => store.count(...args),
    purge: (times) => store.purge(times),
    start: (key, workflow, ...rest: [nowMs: number, leaseOffer?: LeaseOffer]) =>
      store.start(
        key,
        encoderFor(key)?.encodeRecordPayloads(workflow) ?? rejectEncodedLookalike(workflow, workflow.input),
        ...rest,
      ),
    append: (key, event, times) =>
      store.append(key, encoderFor(key)?.encodeEvent(event) ?? rejectEncodedLookalike(event, event.payload), times),
    write: (key, write) => store.write(key, encoderFor(key)?.encodeWrite(write) ?? write),
    acquire: (key, lease) =>
      snapshots.acquire(key, lease).then((snapshot) => {
        if (snapshot !== undefined) warningFor(key)?.checkSnapshot(snapshot);
        return decoder.decodeSnapshot(snapshot);
      }),
    read: (key, limits) =>
      snapshots.read(key, { maxJournalBytes, ...limits }).then((snapshot) => {
        if (snapshot?.omittedJournalBytes !== undefined) throw historyTooLargeError(snapshot.omittedJournalBytes);
        if (snapshot?.omittedInboxBytes !== undefined) throw inboxTooLargeError(snapshot.omittedInboxBytes);
        return decoder.decodeSnapshot(snapshot);
      }),
    inbox: (key, afterSeq) =>
      snapshots.inbox(key, afterSeq).then((events) => {
        warningFor(key)?.checkInbox(key, events);
        return decoder.decodeEvents(events);
      }),
    get: (...args) =>
      store.get(...args).then((record) => record && decoder.decodeRecord(withoutInputAcceptance(record))),
    list: async (filter) =>
      (await store.list(filter)).map(withoutInputAcceptance).map(decoder.decodeRecordOrKeepEncoded),
    changes: store.changes,
    countAhead: (record) => store.countAhead(record),
    listExpiredSignals: (request) => store.listExpiredSignals(request),
    deleteBufferedSignals: (seqs) => store.deleteBufferedSignals(seqs),
    delete: (key) => store.delete(key),
    readStream: async (key, range) => (await store.readStream(key, range)).map(decoder.decodeStreamBatch),
    trimStream: (key, beforeSeq) => store.trimStream(key, beforeSeq),
    restore: (workflow) => store.restore(encoder?.encodeSnapshot(workflow) ?? workflow),
  };
}

/** Another service can send any JSON. If this were stored, no worker could read the workflow again. */
function rejectEncodedLookalike<T>(holder: T, value: unknown): T {
  if (!isEncoded(value)) return holder;
  throw new PulseworkError('CONFIGURATION_INVALID', 'a workflow value must not have the field "$pulsework": "encoded"');
}

function mapHeartbeatProgress(
  waits: readonly WorkflowWait[],
  map: (progress: unknown) => unknown,
): readonly WorkflowWait[] {
  return waits.map((wait) => {
    const { heartbeat } = wait;
    return heartbeat?.progress === undefined
      ? wait
      : { ...wait, heartbeat: { ...heartbeat, progress: map(heartbeat.progress) } };
  });
}

function mapParsed<T extends Acceptance>(acceptance: T, map: (value: unknown) => unknown): T {
  return acceptance.parsed === undefined ? acceptance : { ...acceptance, parsed: map(acceptance.parsed) };
}

function mapEventPayloads<T extends WorkflowEvent>(event: T, map: (value: unknown) => unknown): T {
  const { payload, accepted, triggerCopy } = event;
  return {
    ...event,
    ...(payload !== undefined && { payload: map(payload) }),
    ...(triggerCopy !== undefined && { triggerCopy: map(triggerCopy) }),
    ...(accepted && { accepted: accepted.map((each) => mapParsed(each, map)) }),
  };
}

class PayloadEncoder {
  readonly #codec: WorkflowCodec;

  constructor(codec: WorkflowCodec) {
    this.#codec = codec;
  }

  readonly #encodeValue = (value: unknown): unknown => encodeValue(value, this.#codec);

  encodeRecordPayloads<T extends object>(summary: T): T {
    const { input, result, error, waits, acceptedInput } = summary as RecordPayloads;
    const message = 'the error is encoded; set the "workflowCodec" option to read it';
    return {
      ...summary,
      ...(acceptedInput && { acceptedInput: mapParsed(acceptedInput, this.#encodeValue) }),
      ...(input !== undefined && { input: this.#encodeValue(input) }),
      ...(result !== undefined && { result: this.#encodeValue(result) }),
      ...(error !== undefined && { error: { name: 'Error', message, fields: this.#encodeValue(error) } }),
      ...(waits !== undefined && { waits: mapHeartbeatProgress(waits, this.#encodeValue) }),
    };
  }

  readonly encodeEvent = <T extends WorkflowEvent>(event: T): T =>
    event.payload === undefined && event.accepted === undefined && event.triggerCopy === undefined
      ? event
      : mapEventPayloads(event, this.#encodeValue);

  readonly #encodeJournalEntry = (entry: JournalEntry): JournalEntry => {
    const { value, parsed, inputHash, error, late, doubtful, note, progress, heldMessages, ...plain } =
      entry as Readonly<Record<string, unknown>>;
    const data = { value, parsed, inputHash, error, late, doubtful, note, progress, heldMessages };
    if (Object.values(data).every((each) => each === undefined)) return entry;
    return { ...plain, answerNames: answerNamesIn(entry), encoded: this.#encodeValue(data) } as unknown as JournalEntry;
  };

  encodeWrite(write: WorkflowWrite): WorkflowWrite {
    const outgoing = write.outgoing.map((row) => encodeRow(row, this.#codec));
    return {
      ...write,
      entries: write.entries.map(this.#encodeJournalEntry),
      outgoing,
      change: this.encodeRecordPayloads(write.change),
      ...(write.streamBatches && {
        streamBatches: write.streamBatches.map((batch) => ({ ...batch, items: this.#encodeValue(batch.items) })),
      }),
    };
  }

  encodeSnapshot(workflow: RestoredWorkflow): RestoredWorkflow {
    const { record, journal, inbox } = workflow;
    return {
      ...workflow,
      record: this.encodeRecordPayloads(record),
      journal: journal.map(this.#encodeJournalEntry),
      inbox: inbox?.map(this.encodeEvent),
    };
  }
}

/** Copies only what is encoded, so plain data costs one check per value. */
class PayloadDecoder {
  readonly #codec: WorkflowCodec | undefined;

  constructor(codec: WorkflowCodec | undefined) {
    this.#codec = codec;
  }

  readonly #decodeValue = (value: unknown): unknown => decodeValue(value, this.#codec);

  decodeRecord(record: WorkflowRecord): WorkflowRecord {
    const { input, result, error, waits } = record;
    const hasProgress = waits.some(({ heartbeat }) => isEncoded(heartbeat?.progress));
    if (!isEncoded(input) && !isEncoded(result) && !isEncoded(error?.fields) && !hasProgress) return record;
    return {
      ...record,
      ...(isEncoded(input) && { input: this.#decodeValue(input) }),
      ...(isEncoded(result) && { result: this.#decodeValue(result) }),
      ...(isEncoded(error?.fields) && { error: this.#decodeValue(error.fields) as JournalError }),
      waits: mapHeartbeatProgress(waits, this.#decodeValue),
    };
  }

  /** One unreadable workflow must not hide the others, so it is listed in its encoded form. */
  readonly decodeRecordOrKeepEncoded = (record: WorkflowRecord): WorkflowRecord => {
    try {
      return this.decodeRecord(record);
    } catch (error) {
      return { ...record, error: record.error && { name: 'Error', message: toError(error).message } };
    }
  };

  readonly decodeEvents = <T extends WorkflowEvent>(events: readonly T[]): readonly T[] =>
    events.map((event) =>
      isEncoded(event.payload) || isEncoded(event.triggerCopy) || event.accepted
        ? mapEventPayloads(event, this.#decodeValue)
        : event,
    );

  /** Decodes on access, because readers skip the batches of other runs, whose key may have been retired. */
  readonly decodeStreamBatch = (batch: StoredStreamBatch): StoredStreamBatch => {
    const decode = this.#decodeValue;
    return {
      ...batch,
      get items() {
        return decode(batch.items);
      },
    };
  };

  readonly decodeSnapshot = <T extends WorkflowSnapshot>(snapshot: T | undefined): T | undefined =>
    snapshot &&
    withNotedStarts(
      withoutFence({
        ...snapshot,
        record: this.#decodeInputAcceptance(this.decodeRecord(snapshot.record)),
        journal: snapshot.journal.map(this.#decodeJournalEntry),
        inbox: this.decodeEvents(snapshot.inbox),
      }),
    );

  /** The acceptance of an earlier run stays encoded, because its key may have been retired. */
  #decodeInputAcceptance(record: WorkflowRecord): WorkflowRecord {
    const acceptance = inputAcceptanceOf(record);
    return acceptance?.parsed ? { ...record, acceptedInput: mapParsed(acceptance, this.#decodeValue) } : record;
  }

  readonly #decodeJournalEntry = (entry: JournalEntry): JournalEntry => {
    if (!('encoded' in entry)) return entry;
    const { encoded, answerNames: _answerNames, ...plain } = entry as typeof entry & { readonly answerNames?: unknown };
    return { ...plain, ...(this.#decodeValue(encoded) as object) };
  };
}
