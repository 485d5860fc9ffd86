// Compares the inputs that a start trigger now derives from recent messages with those that their runs have stored. A run
// does not record which fields came from a default of the topic's schema.
import { groupBy } from '../../dead-letters/queues.js';
import { latestOf } from './identity-check.js';
import type { FieldUsage } from '../base/field-usage.js';
import type { StoredWorkflows } from '../base/stored-workflows.js';
import { findDifferences, showPart } from '../base/value-comparison.js';

const MAX_RUNS_READ = 20;
/** Runs before these may be from before an earlier deploy. */
const LATEST_RUNS = 3;

export interface TriggeredStart {
  readonly id: string;
  readonly input: unknown;
  readonly publishTimeMs: number;
}

/** Keeps the latest starts. */
export class TriggerInputs {
  #starts: TriggeredStart[] = [];
  readonly #seenIds: Set<string> = new Set();
  /** It is not known which of their messages started the run. */
  readonly #repeatedIds: Set<string> = new Set();

  add(start: TriggeredStart): void {
    (this.#seenIds.has(start.id) ? this.#repeatedIds : this.#seenIds).add(start.id);
    this.#starts = latestOf([...this.#starts, start]).slice(0, MAX_RUNS_READ);
  }

  /**
   * @param fields learns which defaults the running release has too
   * @returns phrases such as `from 1 to 2`, with the runs that show them
   */
  async findChanges(
    name: string,
    stored: StoredWorkflows,
    fields: FieldUsage,
  ): Promise<{ text: string; ids: string[] }[]> {
    const version = stored.versions(name)[0]?.options.version;
    const compared: { id: string; text: string }[][] = [];
    for (const { id, input, publishTimeMs } of this.#starts.filter((each) => !this.#repeatedIds.has(each.id))) {
      // An unreadable run has a finding of its own.
      const run = await stored.records.runs.get({ name, id }).catch(() => undefined);
      if (run?.run !== 1 || run.version !== version || run.createdMs < publishTimeMs) continue;
      fields.compareOutputs(run.input, input);
      // A field that the schema has dropped is not read either.
      const differences = findDifferences(run.input, input).filter(({ after }) => after !== undefined);
      compared.push(
        differences.map(({ path, before, after }) => ({
          id,
          text: `from ${showPart(path, before)} to ${showPart(path, after)}`,
        })),
      );
    }
    const current = new Set(compared.slice(0, LATEST_RUNS).flatMap((changes) => changes.map(({ text }) => text)));
    return [...groupBy(compared.flat(), ({ text }) => text)].flatMap(([text, group]) => {
      const ids = [...new Set(group.map(({ id }) => id))];
      // A generated value, such as a time, differs in each run.
      return current.has(text) && ids.length > 1 ? { text, ids } : [];
    });
  }
}
