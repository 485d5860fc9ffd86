// Keeps a scope from timing out, and undoing its work, because a mistake has blocked its run or one of its children.
// The scope's timeout starts again once the code is corrected.
import { hours, seconds } from '../../../core/base/options.js';
import { createMarker, type JournalEntry, type MovedDeadline } from '../../../core/formats/workflow-journal.js';
import type { HistoryLimits } from '../../storage/runs/history-limits.js';
import { isBlockedByMistake } from '../../storage/runs/mistake-blocks.js';
import type { Command } from '../../execution/command.js';
import { isChild, type ChildCommand } from '../../execution/commands/child.js';
import { SleepCommand } from '../../execution/commands/waits.js';
import type { AdmittedRun } from '../leased/admitted-run.js';
import { findDescendant } from './find-descendant.js';

/** Each check of a blocked child adds an entry to the journal, so the interval grows with the delay. */
const MIN_CHECK_INTERVAL_MS = seconds(30);
const MAX_CHECK_INTERVAL_MS = hours(1);

export class BlockedScopes {
  readonly #run: AdmittedRun;
  readonly #limits: HistoryLimits;
  /** The deadlines that have passed and stand. */
  #confirmed: Set<Command> | undefined;

  constructor(run: AdmittedRun, limits: HistoryLimits) {
    this.#run = run;
    this.#limits = limits;
  }

  /**
   * Call once after a replay. Restarts the timeouts of a run that its own mistake had blocked.
   * @returns the markers to record, unless the run blocks again
   */
  restartAfterCorrection(nowMs: number): readonly JournalEntry[] {
    const { execution, leased } = this.#run;
    if (!isBlockedByMistake(leased.record)) return [];
    // The time of a run stands still while it is blocked.
    const delayed = this.#deadlines().filter(({ dueMs = -Infinity }) => dueMs > execution.nowMs);
    for (const deadline of delayed) deadline.moved = restarted(deadline, nowMs);
    return delayed.map(({ moved }) => markerOf(moved, nowMs));
  }

  /** Returns a deadline that has passed, and that must not take effect before `check`. */
  findUnchecked(nowMs: number): SleepCommand | undefined {
    if (!this.#run.execution.scopes.wasUsed) return undefined;
    return this.#deadlines().find(
      (deadline) =>
        (deadline.dueMs ?? Infinity) <= nowMs &&
        this.#confirmed?.has(deadline) !== true &&
        (deadline.moved?.hasBlockedChild === true || this.#childrenUnder(deadline).length > 0),
    );
  }

  /** Returns the marker that moves the deadline if a child is blocked, or was at the previous check. */
  async check(deadline: SleepCommand, nowMs: number): Promise<JournalEntry | undefined> {
    const children = this.#childrenUnder(deadline);
    const blocked = await findDescendant(this.#run.leased, children, this.#limits, ({ record }) =>
      isBlockedByMistake(record),
    );
    if (blocked !== undefined) return markerOf(nextCheck(deadline, nowMs), nowMs);
    if (deadline.moved?.hasBlockedChild === true) return markerOf(restarted(deadline, nowMs), nowMs);
    (this.#confirmed ??= new Set()).add(deadline);
    return undefined;
  }

  /** A scope that is already stopped keeps its timers, which end its grace period. */
  #deadlines(): readonly SleepCommand[] {
    const { open, isOver, isCancelled } = this.#run.execution;
    return isOver || isCancelled ? [] : open.filter(isDeadlineOfRunningScope);
  }

  #childrenUnder({ scope }: SleepCommand): readonly ChildCommand[] {
    return this.#run.execution.open.filter(isChild).filter((child) => scope?.contains(child.scope) === true);
  }
}

function isDeadlineOfRunningScope(command: Command): command is SleepCommand {
  const { isDeadline, scope } = command;
  return command instanceof SleepCommand && isDeadline && scope?.phase === 'running' && scope.reason === undefined;
}

function nextCheck({ at, recorded }: SleepCommand, nowMs: number): MovedDeadline {
  const delayMs = nowMs - (recorded?.dueMs ?? nowMs);
  const intervalMs = Math.min(MAX_CHECK_INTERVAL_MS, Math.max(MIN_CHECK_INTERVAL_MS, delayMs));
  return { at, dueMs: nowMs + intervalMs, hasBlockedChild: true };
}

function restarted({ at, work }: SleepCommand, nowMs: number): MovedDeadline {
  return { at, dueMs: nowMs + Number(work.until), hasBlockedChild: false };
}

function markerOf(movedDeadline: MovedDeadline | undefined, nowMs: number): JournalEntry {
  return createMarker('movedScopeDeadline', nowMs, { movedDeadline });
}
