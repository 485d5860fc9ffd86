// Counts the stuck, blocked and failed workflows of each name.
import { redactText, type Redact } from '../../../core/outcome/redaction.js';
import type { WorkflowStatus } from '../../../core/formats/workflow-journal.js';
import type { WorkflowCount } from '../../../ports/workflow/workflow-progress.js';
import type { WorkflowFilter, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { mostCommonReason } from '../../../handlers/status/frequent-reasons.js';

/** A store counts only unfinished workflows, so failed ones are listed up to this number. */
const MAX_COUNTED_WORKFLOWS = 20;

/** The workflows of one name and status that need an operator. */
export interface ProblemWorkflowGroup {
  readonly workflow: string;
  readonly status: WorkflowStatus;
  readonly count: number;
  /** Whether there are more than `count`. */
  readonly isCapped: boolean;
  /** The most common error of the newest of them, redacted. */
  readonly reason: string | undefined;
  /** When the last of the counted workflows ended or, if they are unfinished, started. */
  readonly lastMs: number;
}

interface SearchableWorkflows {
  readonly workflowNames: readonly string[];
  search(filter: WorkflowFilter): Promise<{ readonly records: readonly WorkflowRecord[]; readonly hasMore: boolean }>;
  countUnfinished(names: readonly string[]): Promise<readonly WorkflowCount[]>;
  redactRuleFor(name: string): Redact | undefined;
}

export async function listProblemGroups(workflows: SearchableWorkflows): Promise<readonly ProblemWorkflowGroup[]> {
  const groups: ProblemWorkflowGroup[] = [];
  for (const status of ['stuck', 'blocked', 'failed'] as const) {
    const all = await workflows.search({ status, limit: MAX_COUNTED_WORKFLOWS });
    for (const name of workflows.workflowNames) {
      const page = all.hasMore ? await workflows.search({ name, status, limit: MAX_COUNTED_WORKFLOWS }) : all;
      const records = page.records.filter((record) => record.name === name);
      if (records.length === 0) continue;
      const common = mostCommonReason(records.map(({ error }) => ({ reason: error?.message ?? '', count: 1 })));
      const reason = common && redactText(common.reason, workflows.redactRuleFor(name));
      const lastMs = Math.max(...records.map(({ endedMs, runStartedMs }) => endedMs ?? runStartedMs));
      const counts = page.hasMore && status !== 'failed' ? await workflows.countUnfinished([name]) : [];
      const total = counts.reduce((sum, each) => sum + (each.status === status ? each.count : 0), 0);
      const isCapped = page.hasMore && total === 0;
      groups.push({ workflow: name, status, count: total || records.length, isCapped, reason, lastMs });
    }
  }
  return groups;
}
