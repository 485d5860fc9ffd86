// Lets the engine list and read workflows without downloading their inputs and results.
import type { ReadLimits, WorkflowFilter, WorkflowKey, WorkflowRecord } from './workflow-store.js';

/** What the engine may pass to `list` of a store with the trait `acceptsListHints`. */
export interface HintedWorkflowFilter extends WorkflowFilter {
  /** The caller needs neither inputs nor results. */
  readonly omitsValues?: boolean | undefined;
  /** With `omitsValues`, a record of up to this size stays whole, and a larger one has `hasOmittedValues`. */
  readonly maxWholeRecordBytes?: number | undefined;
}

export interface HintedWorkflowRecord extends WorkflowRecord {
  readonly hasOmittedValues?: true;
}

export interface ReadHints {
  /** The caller does not need the input. */
  readonly omitsInput: boolean;
}

/** What the engine may pass to `read` of a store with the trait `omitsValues`, without `since` or `matching`. */
export interface HintedReadLimits extends ReadLimits {
  /** A record that is too large for a grouped read then has `hasOmittedValues`. */
  readonly omitsLargeValues?: boolean | undefined;
}

/** How the engine may call `get` of a store with the trait `omitsValues`. */
export interface HintedWorkflowReader {
  get(key: WorkflowKey, hints?: ReadHints): Promise<WorkflowRecord | undefined>;
}
