// The workflows that a stall is about. Status reports carry them, but `runtime.stalls()` and the health endpoint do not.
import type { StallHealth } from './runtime-view.js';

export const MAX_AFFECTED_WORKFLOWS = 100;

export interface AffectedWorkflows {
  readonly name: string;
  readonly problem: 'failing' | 'hanging' | 'queue' | 'paused' | 'ticks' | 'held' | 'child';
  /** Workflows move between workers, so a reader counts the distinct hashes. Empty if the whole type is affected. */
  readonly idHashes: readonly string[];
}

export interface ReportedStall extends StallHealth {
  /** Pulsework 1.3 does not send it. */
  readonly workflows?: AffectedWorkflows | undefined;
}

const listAffectedByStall: WeakMap<StallHealth, () => AffectedWorkflows> = new WeakMap();

export function attachAffectedWorkflows(stall: StallHealth, listAffected: () => AffectedWorkflows): void {
  listAffectedByStall.set(stall, listAffected);
}

/** @param stall from this process, or from a report */
export function affectedWorkflowsOf(stall: ReportedStall): AffectedWorkflows | undefined {
  return stall.workflows ?? listAffectedByStall.get(stall)?.();
}
