// Reads one stream of a workflow from the store. Workers do not know of their readers, and a reader fetches the next
// page only when its caller has consumed the last one.
import { PulseworkError } from '../../core/base/errors.js';
import { assertValidOptions, option, type OptionTable } from '../../core/base/option-table.js';
import { seconds } from '../../core/base/options.js';
import { hasEnded } from '../../core/formats/workflow-journal.js';
import type { StoredStreamBatch, WorkflowKey, WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { fromStoredValue } from '../define/plain-value.js';
import { WorkflowError, describeKey, invalidValueError, workflowNotFoundError } from '../define/workflow-errors.js';
import { startIdOf } from '../events/run-identity.js';
import { itemsOf, undeclaredStreamProblem } from '../events/stream-items.js';
import { findStartsAfterStop } from '../intake/addressed-run.js';
import type { StreamPage } from '../storage/runs/streams.js';
import type { ClientHost } from './client-host.js';
import { StreamWatcher } from './stream-watcher.js';
import type { StreamEvent, StreamOptions } from './workflow-handle.js';
import { rethrowIfPermanent } from './workflow-result.js';

/** The position of a batch, the index of an item in it, and the id of the batch. An empty cursor is the beginning. */
const CURSOR_PATTERN = /^(?:([1-9]\d{0,14})-(\d{1,9})-([0-9a-z]{1,32}))?$/;
/** A trigger or a schedule may still start a missing workflow, so the reader warns instead of failing. */
const WARN_IF_MISSING_AFTER_MS = seconds(5);

const STREAM_OPTIONS = {
  after: option.satisfying(
    'the cursor of a stream event',
    (after) => typeof after === 'string' && CURSOR_PATTERN.test(after),
  ),
  signal: option.methods(['addEventListener'], 'an AbortSignal'),
} satisfies OptionTable<StreamOptions>;

/** The run that a handle addresses. */
interface StreamedRun {
  find(): Promise<WorkflowRecord | undefined>;
  /** Whether the run has yet to begin, because the run that it replaces still has the id. */
  awaitsStoppedRun(): Promise<boolean>;
}

/** A reader without a cursor wants the latest run that was started. A cursor belongs to a run that has begun. */
function runWithId(host: ClientHost, key: WorkflowKey, options: StreamOptions): StreamedRun {
  return {
    find: () => host.records.quiet.runs.get(key),
    awaitsStoppedRun: async () => (options.after ?? '') === '' && (await findStartsAfterStop(key, host)).length > 0,
  };
}

/** Implements `ExtendedHandle.stream`. */
export function readStream<Chunk>(
  host: ClientHost,
  key: WorkflowKey,
  stream: string,
  options: StreamOptions = {},
  run: StreamedRun = runWithId(host, key, options),
): AsyncIterableIterator<StreamEvent<Chunk>> {
  assertValidOptions('stream', STREAM_OPTIONS, options);
  const declared = new Set(host.versions(key.name).flatMap((each) => Object.keys(each.options.streams ?? {})));
  if (!declared.has(stream)) throw invalidValueError(key, undeclaredStreamProblem(stream, [...declared]));
  const watcher = new StreamWatcher(host, key, options.signal);
  const events = new StreamReader(host, key, watcher, run, options.after).read(stream);
  return {
    next: () => events.next() as Promise<IteratorResult<StreamEvent<Chunk>>>,
    // A generator would finish its pending `next` first, which may wait for days.
    return: () => {
      watcher.stop();
      return events.return(undefined) as Promise<IteratorResult<StreamEvent<Chunk>>>;
    },
    [Symbol.asyncIterator]() {
      return this;
    },
  };
}

class StreamReader {
  readonly #host: ClientHost;
  readonly #key: WorkflowKey;
  readonly #watcher: StreamWatcher;
  readonly #run: StreamedRun;
  /** The last item that was read. Each page begins with its batch, which proves that the store still has it. */
  #position: { readonly seq: number; readonly index: number; readonly id: string } | undefined;
  /** The start whose batches count, once the workflow was found. */
  #start: string | undefined;
  #warnAtMs: number;
  #isFailing = false;

  constructor(host: ClientHost, key: WorkflowKey, watcher: StreamWatcher, run: StreamedRun, after = '') {
    this.#host = host;
    this.#key = key;
    this.#watcher = watcher;
    this.#run = run;
    this.#warnAtMs = host.clock.elapsedMs() + WARN_IF_MISSING_AFTER_MS;
    const [, seq, index, id] = CURSOR_PATTERN.exec(after) ?? [];
    if (id !== undefined) this.#position = { seq: Number(seq), index: Number(index), id };
  }

  async *read(stream: string): AsyncGenerator<StreamEvent, undefined> {
    const watcher = this.#watcher;
    try {
      watcher.start();
      while (!watcher.isStopped) {
        if (this.#host.endNotifier.isClosed) throw this.#closedError();
        try {
          if (yield* this.#readNewEvents(stream)) return undefined;
          this.#isFailing = false;
        } catch (error) {
          this.#onReadFailed(error);
        }
        await watcher.nextChange(this.#isFailing);
      }
      return undefined;
    } finally {
      watcher.stop();
    }
  }

  /** @returns whether the stream is complete */
  async *#readNewEvents(stream: string): AsyncGenerator<StreamEvent, boolean> {
    // The record comes first, because the last chunks are stored with the end.
    const needsRecord = this.#watcher.takeRecordCheck() || this.#start === undefined;
    const isOver = needsRecord && (await this.#hasWorkflowEnded());
    for (let isFull = this.#start !== undefined; isFull;) {
      const page = await this.#readPage();
      for (const event of page.batches.flatMap((batch) => this.#takeEvents(batch, stream))) {
        if (this.#watcher.isStopped) return true;
        yield event;
      }
      isFull = page.isFull;
    }
    // Without a position, an empty page could also mean that the workflow has just been deleted.
    return isOver && (this.#position !== undefined || (await this.#hasWorkflowEnded()));
  }

  async #hasWorkflowEnded(): Promise<boolean> {
    // A reader stays with the first run that it finds.
    if (this.#start === undefined && (await this.#run.awaitsStoppedRun())) {
      this.#warnIfMissingForLong('stream() is waiting for the next run, which begins once the stopped run has ended');
      return false;
    }
    const record = await this.#run.find();
    if (record === undefined) {
      if (this.#start !== undefined || this.#position !== undefined) throw workflowNotFoundError(this.#key);
      this.#warnIfMissingForLong('stream() is waiting for a workflow that does not exist; check its name and id');
      return false;
    }
    this.#start ??= startIdOf(record);
    if (this.#start !== startIdOf(record)) throw this.#goneError();
    return hasEnded(record.status);
  }

  async #readPage(): Promise<StreamPage> {
    const position = this.#position;
    const page = await this.#host.records.quiet.streams.readPage(this.#key, position?.seq ?? 0);
    const [first] = page.batches;
    if (position !== undefined && (first?.seq !== position.seq || first.id !== position.id)) throw this.#goneError();
    return page;
  }

  #takeEvents(batch: StoredStreamBatch, stream: string): readonly StreamEvent[] {
    const { seq, id } = batch;
    const lastIndex = this.#position?.seq === seq ? this.#position.index : -1;
    // Release 1.1 reuses an id without deleting the batches of the earlier start.
    const items = batch.start === this.#start && lastIndex < Infinity ? itemsOf(batch) : [];
    this.#position = { seq, index: Infinity, id };
    return items.flatMap(({ stream: name, source, isReset, value }, index): StreamEvent | [] => {
      if (index <= lastIndex || name !== stream) return [];
      const cursor = `${seq}-${index}-${id}`;
      return isReset
        ? { kind: 'reset', cursor, source }
        : { kind: 'chunk', cursor, source, value: fromStoredValue(value) };
    });
  }

  #onReadFailed(error: unknown): void {
    if (error instanceof PulseworkError && error.code === 'NOT_SUPPORTED') throw error;
    rethrowIfPermanent(error);
    if (!this.#isFailing && !this.#host.endNotifier.isClosed) {
      this.#host.logger.warn('stream() cannot read the workflow store; retrying', { ...this.#logFields, error });
    }
    this.#isFailing = true;
  }

  #warnIfMissingForLong(message: string): void {
    if (this.#host.clock.elapsedMs() < this.#warnAtMs) return;
    this.#warnAtMs = Infinity;
    this.#host.logger.warn(message, this.#logFields);
  }

  get #logFields(): { readonly workflow: string; readonly id: string } {
    return { workflow: this.#key.name, id: this.#key.id };
  }

  #goneError(): WorkflowError {
    const message = `workflow ${describeKey(this.#key)} does not have the stream that was being read: it has expired, the workflow was deleted or replaced, or the database was restored; discard the chunks, and read without "after"`;
    return new WorkflowError('WORKFLOW_NOT_FOUND', message, { workflow: this.#key });
  }

  #closedError(): PulseworkError {
    const message = `stopped reading a stream of workflow ${describeKey(this.#key)}: the runtime is closed; continue in another process with "after"`;
    return new PulseworkError('ALREADY_CLOSED', message);
  }
}
