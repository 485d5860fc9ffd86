// Finds workflows that the scan for due work misses during a deploy: blocked ones that this worker may be able to run,
// and overdue ones whose version no worker has.
import { toError } from '../../core/base/errors.js';
import { minutes } from '../../core/base/options.js';
import { JOURNAL_FORMAT_VERSION } from '../../core/records/workflow-journal.js';
import type { WorkflowKey, WorkflowRecord } from '../../ports/workflow-store.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';

const PAGE_SIZE = 100;
/** A workflow that stays due for this long probably has no worker. */
const OVERDUE_THRESHOLD_MS = minutes(1);
/** The errors with which older releases block a newer journal. Version 0.0.0 quotes the format marker. */
const NEWER_JOURNAL_ERROR_PATTERN =
  /which older Pulsework workers cannot run|a newer version of Pulsework wrote this history; upgrade this worker(?:, which reads format (\d+))?$/;

type WakeWorkflow = (key: WorkflowKey, terminates: boolean) => void;

function wasBlockedByOlderRelease(message: string): boolean {
  const match = NEWER_JOURNAL_ERROR_PATTERN.exec(message);
  return match !== null && Number(match[1] ?? 0) < JOURNAL_FORMAT_VERSION;
}

export class StrandedWorkflowMonitor {
  readonly #deps: ActivationDependencies;
  readonly #wake: WakeWorkflow;
  #isFirstCheck = true;
  #isChecking = false;
  /** Keeps the average cost at one page of blocked workflows per scan. */
  #checksToSkipCount = 0;
  #nextOverdueCheckMs = -Infinity;

  constructor(deps: ActivationDependencies, wake: WakeWorkflow) {
    this.#deps = deps;
    this.#wake = wake;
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
      const filter = { status: 'blocked', after, limit: PAGE_SIZE } as const;
      const page = await this.#deps.storeOnce('listing blocked workflows', (store) => store.list(filter));
      for (const { name, id, version, error } of page) {
        const mayRun = this.#isFirstCheck || wasBlockedByOlderRelease(error?.message ?? '');
        if (mayRun && this.#deps.workflowFor({ name, version }) !== undefined) this.#wake({ name, id }, false);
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
    const question = { names: deps.names, beforeMs: nowMs - OVERDUE_THRESHOLD_MS, limit: PAGE_SIZE };
    for (const { name, id } of await deps.storeOnce('listing overdue workflows', (store) => store.due(question))) {
      const record = await deps.storeOnce('reading a workflow', (store) => store.get({ name, id }));
      if (record === undefined || deps.workflowFor(record) !== undefined) continue;
      const inbox = await deps.storeOnce('reading workflow events', (store) => store.inbox({ name, id }, 0));
      if (inbox.some(({ kind }) => kind === 'terminate')) this.#wake({ name, id }, true);
      else
        deps.logger.warn(
          'workflow is overdue and its version is not registered on this worker; deploy that version or terminate the workflow',
          { workflow: name, id, version: record.version },
        );
    }
  }
}
