// Gives services access to the workflow API, which is started after them.
import type { Clock } from '../ports/clock.js';
import { LateReference } from '../handlers/base/late-reference.js';
import type { Workflows } from './workflows.js';

/**
 * An injectable reference to the workflow API. It is set in the same ways as `RuntimeRef`.
 * @example
 * const workflows = await ref.get();
 * await workflows.start(checkout, { id: 'order-1', input });
 */
export class WorkflowsRef extends LateReference<Workflows> {
  constructor(options: { readonly clock?: Clock | undefined } = {}) {
    super('WorkflowsRef', options.clock);
  }
}
