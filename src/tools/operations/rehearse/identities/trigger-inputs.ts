// Finds out whether a start trigger would give new runs another input than the running release does.
//
// For example, a topic's schema changes the default of `currency` from EUR to USD. A message without that field is
// still valid, but now starts its run in dollars. A run does not record which fields came from a default, so this
// derives the input of recent messages again, and compares it with the input that their runs have stored.
//
// The rule guesses, because an input also differs if it contains a generated value, or if an earlier release derived
// it. A difference is reported only if at least two runs show the same one, and one of them is among the latest three.
import { groupBy } from '../../../../core/base/group-by.js';
import { latestOf } from './identity-check.js';
import type { FieldUsage } from '../base/field-usage.js';
import type { StoredWorkflows } from '../base/stored-workflows.js';
import { findDifferences, showPart } from '../base/value-comparison.js';

const MAX_RUNS_READ = 20;
/** A difference that only older runs show may come from an earlier deploy. */
const LATEST_RUNS = 3;

export interface TriggeredStart {
  readonly id: string;
  readonly input: unknown;
  readonly publishTimeMs: number;
}

/** Collects the starts that the new trigger derives from the latest messages. */
export class TriggerInputs {
  #starts: TriggeredStart[] = [];
  readonly #seenIds: Set<string> = new Set();
  /** The ids that several messages map to. They are skipped, because any of those messages may have started the run. */
  readonly #repeatedIds: Set<string> = new Set();

  add(start: TriggeredStart): void {
    (this.#seenIds.has(start.id) ? this.#repeatedIds : this.#seenIds).add(start.id);
    this.#starts = latestOf([...this.#starts, start]).slice(0, MAX_RUNS_READ);
  }

  /**
   * @param fields is told which stored fields are unchanged, so that it does not take an old default for a renamed
   * field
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
      // Skips a run whose input may not come from this message and version, such as one that has continued as new.
      if (run?.run !== 1 || run.version !== version || run.createdMs < publishTimeMs) continue;
      fields.compareOutputs(run.input, input);
      // If the new input lacks a field, the new code is assumed not to read it.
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
      // A generated value, such as a time, differs in each run, so no two runs share its difference.
      return current.has(text) && ids.length > 1 ? { text, ids } : [];
    });
  }
}
