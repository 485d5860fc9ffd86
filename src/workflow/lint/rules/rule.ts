// The shape of a lint rule.
import type { Node } from '../analysis/syntax.js';
import type { WorkflowCode } from '../analysis/workflow-code.js';

export interface Rule {
  readonly description: string;
  /** Matches the text of further files to check, besides those with workflow code. */
  readonly otherFiles?: RegExp;
  /** Called for each node of those files. @returns the mistake, and what to write instead */
  readonly check: (node: Node, code: WorkflowCode) => string | undefined;
}
