// Finds workflows that the scan for due work misses during a deploy: blocked ones that this worker may be able to run,
// and overdue ones whose version, patch or journal format no worker has.
import { toError } from '../../core/base/errors.js';
import { minutes } from '../../core/base/options.js';
import { isNewerJournalText } from '../../core/base/released-texts.js';
import { JOURNAL_FORMAT_VERSION } from '../../core/formats/workflow-journal.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { StallReporter, RuntimeStall } from '../../ports/operation-stall-tracker.js';
import { OperationStalls } from '../../ports/operation-stalls.js';
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import type { RunnableWorkflow } from '../define/runnable-workflow.js';
import { describeKey } from '../define/workflow-errors.js';
import { workflowKeyString } from '../events/workflow-ids.js';
import { retryHoldOf } from '../storage/runs/held-retries.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';

const PAGE_SIZE = 100;
/** A workflow that stays due for this long probably has no worker. */
const OVERDUE_THRESHOLD_MS = minutes(1);

function wasBlockedByOlderRelease(message: string): boolean {
  return isNewerJournalText(message, JOURNAL_FORMAT_VERSION);
}

interface Dependencies {
  readonly records: WorkflowRecords;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The workflow types that this process runs. */
  readonly ownNames: readonly string[];
  workflowFor(record: Pick<WorkflowRecord, 'name' | 'version'>): RunnableWorkflow | undefined;
  wake(key: WorkflowKey, terminates: boolean): void;
}

export class StrandedWorkflowMonitor {
  readonly #deps: Dependencies;
  readonly #stalls: OperationStalls<string>;
  /** The runs with a hold on retries that this worker found at its start, and has yet to try. */
  readonly #startupRetries = new Set<string>();
  #isFirstCheck = true;
  #isChecking = false;
  /** Keeps the average cost at one page of blocked workflows per scan. */
  #checksToSkipCount = 0;
  #nextOverdueCheckMs = -Infinity;

  constructor(deps: Dependencies, stalls: StallReporter<RuntimeStall>) {
    this.#deps = deps;
    this.#stalls = new OperationStalls({ clock: deps.clock, stalls, scope: { kind: 'missing-release' } });
  }

  close(): void {
    this.#stalls.close();
  }

  /** Whether this worker still owes the run the retry of its start. */
  takeStartupRetry(key: WorkflowKey): boolean {
    return this.#startupRetries.delete(workflowKeyString(key));
  }

  /** Call with each scan. */
  async check(): Promise<void> {
    if (this.#isChecking) return;
    this.#isChecking = true;
    try {
      if (this.#checksToSkipCount > 0) this.#checksToSkipCount -= 1;
      else await this.#retryBlocked();
      if (this.#deps.clock.now() >= this.#nextOverdueCheckMs) await this.#reportOverdue();
    } catch (error) {
      // The scan reports an outage of the store.
      this.#deps.logger.debug('blocked and overdue workflows could not be listed', { error: toError(error) });
    } finally {
      this.#isChecking = false;
    }
  }

  /** The first check retries all blocked workflows, because this deploy may fix them. */
  async #retryBlocked(): Promise<void> {
    let after: WorkflowRecord | undefined;
    do {
      const page: readonly WorkflowRecord[] = await this.#deps.records.quiet.runs.listBlocked({
        after,
        limit: PAGE_SIZE,
      });
      for (const record of page) {
        const { name, id, error } = record;
        const mayRun = this.#isFirstCheck || wasBlockedByOlderRelease(error?.message ?? '');
        if (!mayRun || this.#deps.workflowFor(record) === undefined) continue;
        if (retryHoldOf(record) !== undefined) this.#startupRetries.add(workflowKeyString(record));
        this.#deps.wake({ name, id }, false);
      }
      after = page.length === PAGE_SIZE ? page.at(-1) : undefined;
      if (after !== undefined) this.#checksToSkipCount += 1;
    } while (after !== undefined);
    this.#isFirstCheck = false;
  }

  async #reportOverdue(): Promise<void> {
    const deps = this.#deps;
    const nowMs = deps.clock.now();
    this.#nextOverdueCheckMs = nowMs + OVERDUE_THRESHOLD_MS;
    const stranded = new Set<string>();
    for (const name of deps.ownNames) {
      const question = { names: [name], beforeMs: nowMs - OVERDUE_THRESHOLD_MS, limit: PAGE_SIZE };
      for (const { id } of await deps.records.quiet.runs.listOverdue(question)) {
        const needed = await this.#findNeededWorker({ name, id });
        if (needed === undefined || stranded.has(name)) continue;
        stranded.add(name);
        const error = new Error(
          `workflow ${describeKey({ name, id })} waits for ${needed}; deploy that release again, or terminate the workflow`,
        );
        this.#stalls.addWaiter(name, { name, error });
      }
    }
    this.#stalls.keepWaitersWhere((name) => stranded.has(name));
  }

  /** Describes the worker that an overdue workflow waits for. A termination needs no particular worker. */
  async #findNeededWorker(key: WorkflowKey): Promise<string | undefined> {
    const deps = this.#deps;
    const record = await deps.records.quiet.runs.getOutline(key);
    const wait = record?.waits.find(({ handover }) => handover !== undefined);
    if (record === undefined || (wait === undefined && deps.workflowFor(record) !== undefined)) return undefined;
    if (await deps.records.quiet.inboxes.hasUnread(key, 'terminate')) {
      deps.wake(key, true);
      return undefined;
    }
    if (wait !== undefined) return wait.name;
    deps.logger.warn(
      'workflow is overdue and its version is not registered on this worker; deploy that version or terminate the workflow',
      { workflow: key.name, id: key.id, version: record.version },
    );
    return `a worker that has version ${record.version}`;
  }
}
