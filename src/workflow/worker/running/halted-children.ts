// Keeps a parent from timing out while a child that it awaits is paused or held. Children do not report that, so the
// parent reads them at its deadline.
import { seconds } from '../../../core/base/options.js';
import type { WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import { isParkedByPause, pausedSinceMs } from '../../pauses/pauses.js';
import type { HistoryLimits } from '../../storage/runs/history-limits.js';
import { isBlockedByMistake } from '../../storage/runs/mistake-blocks.js';
import type { TimeoutExtension } from '../../storage/events/timeout-extension.js';
import { isChild } from '../../execution/commands/child.js';
import { hasOpenEffectQuestion } from '../../rerun/stuck-retry.js';
import { workflowDeadlineMs } from '../commands/workflow-timeout.js';
import { storedExtension } from '../inbox/timeout-extensions.js';
import type { AdmittedRun } from '../leased/admitted-run.js';
import { findDescendant } from './find-descendant.js';

const MIN_CHECK_INTERVAL_MS = seconds(30);

export class HaltedChildren {
  readonly #run: AdmittedRun;
  readonly #limits: HistoryLimits;
  #checkedDeadlineMs: number | undefined;
  #hasChecked = false;

  constructor(run: AdmittedRun, limits: HistoryLimits) {
    this.#run = run;
    this.#limits = limits;
  }

  isCheckDue(nowMs: number): boolean {
    const { execution } = this.#run;
    const deadlineMs = workflowDeadlineMs(execution);
    if (deadlineMs === undefined || execution.isOver || execution.isCancelled) return false;
    if (deadlineMs <= nowMs) return deadlineMs !== this.#checkedDeadlineMs;
    return !this.#hasChecked && execution.timeoutExtensionMs > 0 && this.#stored.hasHaltedChild === true;
  }

  /** Returns a new extension if a child is halted, or was at the previous check. */
  async check(nowMs: number): Promise<TimeoutExtension | undefined> {
    const deadlineMs = workflowDeadlineMs(this.#run.execution) ?? Infinity;
    this.#hasChecked = true;
    if (deadlineMs <= nowMs) this.#checkedDeadlineMs = deadlineMs;
    const { totalMs, countedUntilMs, hasHaltedChild } = this.#stored;
    const haltMs = await this.#findHaltBefore(deadlineMs);
    const sinceMs = hasHaltedChild === true ? countedUntilMs : haltMs;
    if (sinceMs === undefined) return undefined;
    const delayMs = Math.max(nowMs - Math.max(sinceMs, countedUntilMs), nowMs + MIN_CHECK_INTERVAL_MS - deadlineMs);
    return { totalMs: totalMs + delayMs, countedUntilMs: nowMs, isHeld: false, hasHaltedChild: haltMs !== undefined };
  }

  /** Returns since when a descendant has been paused or held. */
  async #findHaltBefore(deadlineMs: number): Promise<number | undefined> {
    const { execution, leased } = this.#run;
    const isHalted = (child: WorkflowSnapshot): boolean => haltedSinceMs(child) < deadlineMs;
    const halted = await findDescendant(leased, execution.open.filter(isChild), this.#limits, isHalted);
    return halted && haltedSinceMs(halted);
  }

  get #stored(): TimeoutExtension {
    return storedExtension(this.#run.leased.record, this.#run.leased.inbox);
  }
}

/**
 * Infinity unless the run is paused, is held, has a mistake, or asks about an unknown effect. A stuck compensation is not
 * a hold.
 */
function haltedSinceMs({ record, journal }: WorkflowSnapshot): number {
  const lastEntryMs = Math.max(record.runStartedMs, journal.at(-1)?.atMs ?? 0);
  if (isBlockedByMistake(record)) return lastEntryMs;
  const isHeld = record.waits.some(({ command }) => command === 'step');
  if (record.status === 'stuck' && (isHeld || hasOpenEffectQuestion(journal))) return lastEntryMs;
  return isParkedByPause(record) ? Math.max(lastEntryMs, pausedSinceMs(record) ?? 0) : Infinity;
}
