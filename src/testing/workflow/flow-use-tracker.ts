// Counts how often each workflow uses a member of `flow` that has an effect, or whose answer can differ between runs.
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import type { WrapFlow } from '../../workflow/base/workflows-options.js';
import { workflowKeyString } from '../../workflow/events/workflow-ids.js';

/** With only these, and without new events, two runs with the same input do the same. */
const PASSIVE_MEMBERS: ReadonlySet<PropertyKey> = new Set([
  'id',
  'log',
  'sleep',
  'signal',
  'condition',
  'query',
  'onSignal',
  'onUpdate',
  'handlersFinished',
  'continueAsNew',
]);

export class FlowUseTracker {
  readonly #counts = new Map<string, number>();

  readonly wrapFlow: WrapFlow = (flow, name) => {
    const key = workflowKeyString({ name, id: flow.id });
    return new Proxy(flow, {
      get: (target, member): unknown => {
        if (!PASSIVE_MEMBERS.has(member)) this.#counts.set(key, (this.#counts.get(key) ?? 0) + 1);
        return Reflect.get(target, member);
      },
    });
  };

  countOf(key: WorkflowKey): number {
    return this.#counts.get(workflowKeyString(key)) ?? 0;
  }
}
