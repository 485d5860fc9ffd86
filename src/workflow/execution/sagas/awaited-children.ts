// The children without `compensate` that a stop of a saga has waited for. The journal names them, because a deploy may
// add that option, with which the same stop would have given the code the child's result and outlasted a grace period.
import { createMarker, type CommandEntry, type JournalEntry } from '../../../core/formats/workflow-journal.js';

export class AwaitedChildren {
  #recorded: ReadonlySet<number> | undefined;
  readonly #unrecorded: number[] = [];

  /** Call when the replay begins. */
  expect(journal: readonly JournalEntry[]): void {
    const awaited = journal.flatMap((entry) => (entry.kind === 'command' ? (entry.awaitedChildren ?? []) : []));
    if (awaited.length > 0) this.#recorded = new Set(awaited);
  }

  isRecorded(at: number): boolean {
    return this.#recorded?.has(at) === true;
  }

  add(at: number): void {
    if (!this.isRecorded(at)) this.#unrecorded.push(at);
  }

  /** The caller must record them. */
  takeNewMarkers(atMs: number): readonly CommandEntry[] {
    if (this.#unrecorded.length === 0) return [];
    return [createMarker('sagaRules', atMs, { awaitedChildren: this.#unrecorded.splice(0) })];
  }
}
