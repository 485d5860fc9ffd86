// Redacts and shortens the texts that a bulk selection has for each workflow.
import { redactText } from '../../../core/outcome/redaction.js';
import type { RerunWarning } from './rerun-warnings.js';
import type { WorkflowOperations } from './workflow-operations.js';

const MAX_ERROR_DETAIL_LENGTH = 200;
const MAX_WARNING_LENGTH = 600;

/** @param cancellation names cancelled work that runs again. It has its own length limit, so it hides no other warning. */
export function redactWarning(
  operations: WorkflowOperations,
  name: string,
  warning: RerunWarning | undefined,
  cancellation: string | undefined,
): Readonly<Record<'repeats' | 'newKeys', string | undefined>> {
  const redact = (text: string | undefined): string | undefined =>
    redactDetail(operations, name, text, MAX_WARNING_LENGTH);
  return {
    repeats: [cancellation, warning?.text].map(redact).filter(Boolean).join(' ') || undefined,
    newKeys: redact(warning?.newKeys),
  };
}

export function redactDetail(
  operations: WorkflowOperations,
  name: string,
  text: string | undefined,
  maxLength: number = MAX_ERROR_DETAIL_LENGTH,
): string | undefined {
  return text && redactText(text, operations.redactRuleFor(name)).slice(0, maxLength);
}
