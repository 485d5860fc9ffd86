// Before format 6, a stop dropped a rerun between its attempts, and the remaining items of a `flow.map` for cleanup.
// A failing retry also dropped the kept results that it had yet to receive.
// A run adopts the present rule in the first new turn in which it makes a difference, and records that in a marker.
// Earlier turns replay as they were.
import { createMarker, type CommandEntry, type JournalEntry } from '../../core/records/workflow-journal.js';
import type { JournalFormat } from './journal-format.js';
import { lastFinishedTurn } from './turns.js';

type Host = Pick<JournalFormat, 'has'> & { readonly turn: number };

export class SettlingRule {
  readonly #host: Host;
  #firstTurn = 0;
  #state: 'unused' | 'adopted' | 'recorded' = 'unused';

  constructor(host: Host) {
    this.#host = host;
  }

  /** Call when the replay begins. */
  expect(journal: readonly JournalEntry[]): void {
    const marker = journal.find((entry): entry is CommandEntry => 'settlesFromTurn' in entry);
    if (marker !== undefined) this.#state = 'recorded';
    // A paused run stores the results of steps without their turns, as a blocked one does.
    this.#firstTurn = marker?.settlesFromTurn ?? lastFinishedTurn(journal, true) + 1;
  }

  /** Call only where the two rules differ. @returns whether the present one applies */
  adopt(): boolean {
    if (this.#host.turn < this.#firstTurn || !this.#host.has('recordsDecisions')) return false;
    if (this.#state === 'unused') this.#state = 'adopted';
    return true;
  }

  takeNewMarkers(atMs: number): readonly CommandEntry[] {
    if (this.#state !== 'adopted') return [];
    this.#state = 'recorded';
    return [createMarker('settlingAfterStop', atMs, { settlesFromTurn: this.#firstTurn })];
  }
}
