// Tracks the search attributes that a run sets. Only differences from the stored attributes are recorded, so a replay
// writes nothing, and code may add or remove calls without a patch.
import type { JournalNote } from '../../../core/formats/workflow-journal.js';
import { describeAttributesLimitViolation } from '../../events/event-limits.js';

export class SearchAttributes {
  readonly #storedAttributes: Map<string, string>;
  readonly #pendingChanges: Map<string, string | undefined> = new Map();
  /** Everything that this run has set. Unlike the stored attributes, it is the same on every replay. */
  readonly #attributesSetInThisRun: Map<string, string> = new Map();

  constructor(storedAttributes: Readonly<Record<string, string>> = {}) {
    this.#storedAttributes = new Map(Object.entries(storedAttributes));
  }

  /** As of the last note. */
  get current(): Readonly<Record<string, string>> {
    return Object.fromEntries(this.#storedAttributes);
  }

  set(changes: Readonly<Record<string, string | undefined>>): void {
    for (const [name, value] of Object.entries(changes)) {
      this.#pendingChanges.set(name, value);
      if (value === undefined) this.#attributesSetInThisRun.delete(name);
      else this.#attributesSetInThisRun.set(name, value);
    }
  }

  /** Describes the limit that `changes` would exceed, if any. */
  exceededLimit(changes: Readonly<Record<string, string | undefined>>): string | undefined {
    return describeAttributesLimitViolation({ ...Object.fromEntries(this.#attributesSetInThisRun), ...changes });
  }

  /** Returns a note if the attributes have changed. The caller must record it. */
  takeNote(): JournalNote | undefined {
    if (this.#pendingChanges.size === 0) return undefined;
    const changes = [...this.#pendingChanges].filter(([name, value]) => this.#storedAttributes.get(name) !== value);
    this.#pendingChanges.clear();
    for (const [name, value] of changes) {
      if (value === undefined) this.#storedAttributes.delete(name);
      else this.#storedAttributes.set(name, value);
    }
    return changes.length === 0
      ? undefined
      : { kind: 'attributes', attributes: Object.fromEntries(this.#storedAttributes) };
  }
}
