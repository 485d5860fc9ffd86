// Tracks what a run has written to its streams. A marker is stored with the first chunks of each step or turn, so the
// journal tells a repeated attempt what to reset, and a replay what to leave out.
import { entriesOfKind } from '../../../core/formats/decoded-entry.js';
import type { JournalEntry, RunOrigin, StreamWriter } from '../../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import type { DeclaredWorkflow } from '../../define/runnable-workflow.js';
import { sourceOf, toStoredChunk, type StreamItem } from '../../events/stream-items.js';
import { lastFinishedTurn } from '../turns.js';

interface StreamHost {
  readonly workflow: DeclaredWorkflow;
  readonly record: WorkflowRecord;
  readonly origin: RunOrigin | undefined;
  readonly turn: number;
}

export class StreamWrites {
  readonly #host: StreamHost;
  /** The items of the workflow code that no write contains yet. */
  readonly unstored: StreamItem[] = [];
  #streamsByStep: Map<number, readonly string[]> | undefined;
  /** The code writes nothing up to this turn. */
  #lastStoredTurn = -1;

  constructor(host: StreamHost) {
    this.#host = host;
  }

  /** Call before the replay. */
  expect(journal: readonly JournalEntry[]): void {
    const { workflow, record, origin } = this.#host;
    if (workflow.options.streams === undefined && origin?.chunks === undefined) return;
    // A paused or blocked run has events whose turns have not run, and its status does not always show that.
    this.#lastStoredTurn = entriesOfKind(journal, 'streamed').reduce(
      (last, { turn = -1 }) => Math.max(last, turn),
      lastFinishedTurn(journal, true),
    );
    if (this.#lastStoredTurn >= 0) return;
    // A retry withdraws all earlier chunks and then writes the kept ones again, which preserves their order.
    for (const { id, stream, run, step } of origin?.chunks ?? []) {
      if (id === record.id) this.unstored.push({ stream, source: sourceOf(run, step), isReset: true });
    }
  }

  /** Implements `flow.write`. @throws WorkflowError WORKFLOW_VALUE_INVALID */
  write(stream: string, chunk: unknown): void {
    const { workflow, record, turn } = this.#host;
    if (turn <= this.#lastStoredTurn) return;
    const value = toStoredChunk(workflow.options, stream, chunk);
    this.unstored.push({ stream, source: sourceOf(record.run, undefined), value });
  }

  onRecorded({ stream, step }: StreamWriter): void {
    if (step !== undefined) (this.#streamsByStep ??= new Map()).set(step, [...this.streamsOf(step), stream]);
  }

  /** The streams to which any attempt of a step has written. */
  streamsOf(step: number): readonly string[] {
    return this.#streamsByStep?.get(step) ?? [];
  }
}
