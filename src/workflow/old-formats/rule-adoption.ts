// A rule that lets work finish which an earlier release would drop. A run adopts the rule in the first new turn in which
// it makes a difference, and records that in a marker. Earlier turns replay as they were.
//
// settlingAfterStop  Before format 6, a stop dropped a rerun between its attempts, and the remaining items of a
//                    `flow.map` for cleanup. A failing retry also dropped the kept results that it had yet to receive.
// sagaRules          Before format 8, a stop dropped a step with `compensate` and a child without it, and a rollback
//                    asked no questions.
// doubtRules         Before format 9, only a saga asked about its children, and a rollback passed a terminated child and
//                    a step that a cancellation or another branch had stopped. It did not wait for a child beside it.
import { createMarker, type CommandEntry, type JournalEntry } from '../../core/formats/workflow-journal.js';
import type { JournalFormat } from '../execution/journal-format.js';
import { lastFinishedTurn } from '../execution/turns.js';

type Host = Pick<JournalFormat, 'has'> & { readonly turn: number };

const MARKER_FIELD_BY_FEATURE = {
  settlingAfterStop: 'settlesFromTurn',
  sagaRules: 'sagaFromTurn',
  doubtRules: 'doubtFromTurn',
} as const;

type Feature = keyof typeof MARKER_FIELD_BY_FEATURE;

export class RuleAdoption {
  readonly #host: Host;
  readonly #feature: Feature;
  #firstTurn = 0;
  #state: 'unused' | 'adopted' | 'recorded' = 'unused';

  constructor(host: Host, feature: Feature) {
    this.#host = host;
    this.#feature = feature;
  }

  /** Call when the replay begins. @param mayLackTurns whether the last events may have been stored without their turns */
  expect(journal: readonly JournalEntry[], mayLackTurns: boolean): void {
    const field = MARKER_FIELD_BY_FEATURE[this.#feature];
    const marker = journal.find((entry): entry is CommandEntry => field in entry);
    if (marker !== undefined) this.#state = 'recorded';
    this.#firstTurn = marker?.[field] ?? lastFinishedTurn(journal, mayLackTurns) + 1;
  }

  /** Whether the present rule applies in this turn. Unlike `adopt`, this records nothing. */
  get applies(): boolean {
    return this.#host.turn >= this.#firstTurn && this.#host.has('recordsDecisions');
  }

  /** Call only where the two rules differ. @returns whether the present one applies */
  adopt(): boolean {
    if (!this.applies) return false;
    if (this.#state === 'unused') this.#state = 'adopted';
    return true;
  }

  takeNewMarkers(atMs: number): readonly CommandEntry[] {
    if (this.#state !== 'adopted') return [];
    this.#state = 'recorded';
    return [createMarker(this.#feature, atMs, { [MARKER_FIELD_BY_FEATURE[this.#feature]]: this.#firstTurn })];
  }
}
