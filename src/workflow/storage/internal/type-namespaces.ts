// The namespaces that a workflow type belongs to. Workers find their runs in the store by name, so two environments that
// share a database would otherwise run each other's workflows.
import { sleep } from '../../../core/base/async/waits.js';
import { ignoreDamagedOrUnreadable } from '../../../core/formats/damaged-data.js';
import type { Clock } from '../../../ports/clock.js';
import { TRIGGER_TOPIC_SEARCH_ATTRIBUTE } from '../../define/triggers.js';
import { recordNameOf } from './record-kinds.js';
import { Runs } from '../runs/runs.js';
import { SHARED_LIST_RETRY_MS, SharedList } from './shared-list.js';
import type { StoreCalls } from '../store-calls.js';

/** A start does not wait for a longer search. */
const MAX_RUNS_EXAMINED = 1_000;

export class TypeNamespaces {
  readonly #workflow: string;
  readonly #list: SharedList<string>;
  readonly #runs: Runs;

  constructor(calls: StoreCalls, workflow: string) {
    this.#workflow = workflow;
    this.#list = new SharedList(calls, 'namespaces', workflow);
    this.#runs = new Runs(calls);
  }

  /** Empty if nobody has claimed the type. */
  read(): Promise<readonly string[]> {
    return this.#list.read();
  }

  /**
   * Claims an unclaimed type, unless it has work that may be another environment's.
   * @returns the namespaces afterwards, which are another process's if it was faster
   */
  async claimOnEvidence(namespace: string): Promise<readonly string[]> {
    // A damaged run does not show where it came from.
    const isOwn = await this.#isAllWorkFrom(namespace).catch(ignoreDamagedOrUnreadable);
    // A role may be read-only. After a failed write the type stays unclaimed, which the caller reports.
    if (isOwn === true) await this.#list.create([namespace]).catch(() => undefined);
    return this.read();
  }

  /** Replaces the namespaces, as an operator does. @returns the new ones */
  async change(clock: Clock, revise: (current: readonly string[]) => readonly string[]): Promise<readonly string[]> {
    for (;;) {
      const changed = await this.#list.update('claim', revise);
      if (changed !== undefined) return changed;
      await sleep(clock, SHARED_LIST_RETRY_MS);
    }
  }

  /** Only a run that a message has started shows where it came from. True for a type without runs and schedules. */
  async #isAllWorkFrom(namespace: string): Promise<boolean> {
    const schedules = await this.#runs.listOutlines({ name: recordNameOf('schedule', this.#workflow), limit: 1 });
    if (schedules.length > 0) return false;
    let count = 0;
    for await (const page of this.#runs.pagesWithoutValues({ name: this.#workflow })) {
      const topics = page.map(({ attributes }) => attributes[TRIGGER_TOPIC_SEARCH_ATTRIBUTE]);
      count += page.length;
      if (count > MAX_RUNS_EXAMINED || !topics.every((topic) => topic?.includes(`://${namespace}/`))) return false;
    }
    return true;
  }
}
