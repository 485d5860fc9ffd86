// Tracks the search attributes that a run sets. Only differences from the stored attributes are recorded, so a replay
// writes nothing, and code may add or remove calls without a patch.
import type { JournalNote } from '../../core/records/workflow-journal.js';
import { exceededAttributesLimit } from '../events/event-limits.js';

export class SearchAttributes {
  readonly #stored: Map<string, string>;
  readonly #pendingChanges: Map<string, string | undefined> = new Map();
  /** Everything that this run has set. Unlike the stored attributes, it is the same on every replay. */
  readonly #setByRun: Map<string, string> = new Map();

  constructor(stored: Readonly<Record<string, string>> = {}) {
    this.#stored = new Map(Object.entries(stored));
  }

  /** As of the last note. */
  get current(): Readonly<Record<string, string>> {
    return Object.fromEntries(this.#stored);
  }

  set(changes: Readonly<Record<string, string | undefined>>): void {
    for (const [name, value] of Object.entries(changes)) {
      this.#pendingChanges.set(name, value);
      if (value === undefined) this.#setByRun.delete(name);
      else this.#setByRun.set(name, value);
    }
  }

  /** Describes the limit that `changes` would exceed, if any. */
  exceededLimit(changes: Readonly<Record<string, string | undefined>>): string | undefined {
    return exceededAttributesLimit({ ...Object.fromEntries(this.#setByRun), ...changes });
  }

  /** Returns a note if the attributes have changed. The caller must record it. */
  takeNote(): JournalNote | undefined {
    if (this.#pendingChanges.size === 0) return undefined;
    const changes = [...this.#pendingChanges].filter(([name, value]) => this.#stored.get(name) !== value);
    this.#pendingChanges.clear();
    for (const [name, value] of changes) {
      if (value === undefined) this.#stored.delete(name);
      else this.#stored.set(name, value);
    }
    return changes.length === 0 ? undefined : { kind: 'attributes', attributes: Object.fromEntries(this.#stored) };
  }
}
