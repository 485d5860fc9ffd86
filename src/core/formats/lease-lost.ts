// The error that every workflow store throws for a write without a valid lease.
import { PulseworkError } from '../base/errors.js';

export function workflowLeaseLostError({ name, id }: { readonly name: string; readonly id: string }): PulseworkError {
  return new PulseworkError(
    'WORKFLOW_LEASE_LOST',
    `workflow ${JSON.stringify(name)} ${JSON.stringify(id)}: another process has taken it over, or it has ended; nothing was written`,
  );
}
