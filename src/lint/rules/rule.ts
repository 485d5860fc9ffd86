// The shape of a lint rule.
import type { Node } from '../analysis/syntax.js';
import type { WorkflowCode } from '../analysis/workflow-code.js';

export interface Rule {
  readonly description: string;
  /** Called for each node of a file that has workflow code. @returns the mistake, and what to write instead */
  readonly check: (node: Node, code: WorkflowCode) => string | undefined;
}
