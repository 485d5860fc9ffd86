// Adds chunks to the writes of an activation. They share its lease and retries, and are never stored later than the
// result of their step.
//
// The store keeps chunks outside the journal. `replay/stream-writes.ts` explains the markers that accompany them.
import { Alarm } from '../../../core/base/timers.js';
import { deferred, type Deferred } from '../../../core/base/waits.js';
import {
  createFormatVersionEntry,
  type JournalEntry,
  type StreamWriter,
} from '../../../core/records/workflow-journal.js';
import type { Clock } from '../../../ports/clock.js';
import { jsonBytesOf } from '../../events/event-limits.js';
import { sourceOf, toStoredChunk, type StoredChunk, type StreamItem } from '../../events/stream-items.js';
import type { StepCommand } from '../../replay/commands/step.js';
import type { Execution } from '../../replay/execution.js';
import type { StepFunction } from '../../steps/step-plugins.js';
import type { LeasedWorkflow } from '../leased/leased-workflow.js';
import { KeptChunks } from './kept-chunks.js';

const BATCH_INTERVAL_MS = 50;
/** Above this, `step.write` waits for the store. */
const MAX_BUFFERED_BYTES = 1_024 * 1_024;
/** Every release reads a marker of this format, and ignores the fields that it does not know. */
const MARKER_FORMAT = 2;

interface StreamsHost {
  isRunning(command: StepCommand): boolean;
  record(marker: JournalEntry): void;
}

export class ActivationStreams {
  readonly #clock: Clock;
  readonly #execution: Execution;
  readonly #leased: LeasedWorkflow;
  readonly #host: StreamsHost;
  /** The items of steps. They cannot join the pending write at once, because it may be on its way to the store. */
  readonly #buffer: { readonly step: number; readonly item: StreamItem }[] = [];
  #bufferedBytes = 0;
  #room: Deferred | undefined;
  #nextBatch: Alarm | undefined;
  #lastBatchMs = -Infinity;
  #keptChunks: KeptChunks | undefined;
  #isClosed = false;
  /** Whether the buffer has waited long enough. */
  isDue = false;

  constructor(execution: Execution, leased: LeasedWorkflow, clock: Clock, host: StreamsHost) {
    this.#clock = clock;
    this.#execution = execution;
    this.#leased = leased;
    this.#host = host;
  }

  /** Wraps the function of one attempt. @param copies also receives the attempt's chunks */
  withWrite(command: StepCommand, work: StepFunction, copies: StoredChunk[] | undefined): StepFunction {
    const { attempts: attempt } = command;
    return (context) => {
      const add = this.#beginAttempt(command, attempt);
      const write = (stream: string, chunk: unknown): Promise<void> => {
        const stored = { stream, value: toStoredChunk(this.#execution.workflow.options, stream, chunk) };
        copies?.push(stored);
        add(stored);
        return this.#room?.promise ?? Promise.resolve();
      };
      return work(Object.assign(context, { write }));
    };
  }

  /** Call for an attempt that returns a committed result instead of running its function. */
  writeAgain(command: StepCommand, chunks: readonly StoredChunk[]): void {
    const add = this.#beginAttempt(command, command.attempts);
    for (const chunk of chunks) add(chunk);
  }

  /** Moves the items of steps to the pending write. */
  collectFromSteps(): void {
    if (this.#buffer.length === 0) return;
    for (const { step, item } of this.#buffer.splice(0)) this.#addStepItem(step, item);
    this.#lastBatchMs = this.#clock.elapsedMs();
    this.#reset();
  }

  /** Call after each turn that did not block the workflow. */
  collectFromCode(): void {
    const { streams, turn } = this.#execution;
    if (streams.unstored.length === 0) return;
    this.collectFromSteps();
    const items = streams.unstored.splice(0);
    for (const stream of new Set(items.map((item) => item.stream))) this.#recordWriter({ stream, turn });
    for (const item of items) this.#leased.writer.pending.streamItems.push(item);
  }

  /** Call before recording a result that a retry or fork keeps. Its step does not run, so its chunks are copied. */
  async copyKeptChunks(result: JournalEntry): Promise<void> {
    const { origin, commands, record } = this.#execution;
    const command = 'at' in result ? commands[result.at] : undefined;
    if (origin?.chunks === undefined || command?.place === undefined) return;
    const chunks = await (this.#keptChunks ??= new KeptChunks(origin.chunks, this.#leased.lease)).take(command.place);
    for (const chunk of chunks) this.#addStepItem(command.at, { ...chunk, source: sourceOf(record.run, command.at) });
  }

  /** Drops the chunks of steps that outlive the activation. */
  close(): void {
    this.#isClosed = true;
    this.#buffer.length = 0;
    this.#reset();
  }

  /** Withdraws the chunks of earlier attempts. @returns the function that adds a chunk of this one */
  #beginAttempt(command: StepCommand, attempt: number): (chunk: StoredChunk) => void {
    const { at: step } = command;
    const { streams, record } = this.#execution;
    const add = (item: Omit<StreamItem, 'source'>): void => {
      // An abandoned attempt must not mix its chunks with those of its successor.
      if (this.#isClosed || command.attempts !== attempt || !this.#host.isRunning(command)) return;
      this.#addToBuffer(step, { ...item, source: sourceOf(record.run, step) });
    };
    for (const stream of streams.streamsOf(step)) add({ stream, isReset: true });
    return add;
  }

  #addStepItem(step: number, item: StreamItem): void {
    const { stream } = item;
    if (!this.#execution.streams.streamsOf(step).includes(stream)) this.#recordWriter({ stream, step });
    this.#leased.writer.pending.streamItems.push(item);
  }

  #recordWriter(streamed: StreamWriter): void {
    this.#host.record({ ...createFormatVersionEntry(MARKER_FORMAT, this.#clock.now()), streamed });
  }

  #addToBuffer(step: number, item: StreamItem): void {
    this.#bufferedBytes += jsonBytesOf(item);
    if (this.#buffer.push({ step, item }) === 1)
      (this.#nextBatch ??= new Alarm(this.#clock, () => this.#onDue())).set(this.#delayOfNextBatchMs);
    if (this.#bufferedBytes < MAX_BUFFERED_BYTES || this.#room !== undefined) return;
    this.#room = deferred();
    this.#onDue();
  }

  /** The busy streams of a worker are due together, so that their writes can share a statement. */
  get #delayOfNextBatchMs(): number {
    const nowMs = this.#clock.elapsedMs();
    return nowMs - this.#lastBatchMs > 2 * BATCH_INTERVAL_MS ? 0 : BATCH_INTERVAL_MS - (nowMs % BATCH_INTERVAL_MS);
  }

  #onDue(): void {
    this.isDue = true;
    this.#leased.waker.wakeWithoutEvent();
  }

  #reset(): void {
    this.isDue = false;
    this.#bufferedBytes = 0;
    this.#nextBatch?.cancel();
    this.#room?.resolve();
    this.#room = undefined;
  }
}
