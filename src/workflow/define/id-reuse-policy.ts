// What the `idReuse` option allows.
import { hasEnded, type WorkflowStatus } from '../../core/formats/workflow-journal.js';
import type { IdReusePolicy } from './definition.js';

export function permitsIdReuse(policy: IdReusePolicy | undefined): boolean {
  return policy !== undefined && policy !== 'never';
}

export function allowsReuse(policy: IdReusePolicy | undefined, status: WorkflowStatus): boolean {
  return hasEnded(status) && (policy === 'after-end' || (policy === 'after-failure' && status !== 'completed'));
}
