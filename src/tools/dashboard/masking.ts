// Combines every `redact` of the application for the dashboard's responses. A value that one handler hides also reaches
// the other handlers of its topic, and the workflows that they start.
import type { Redact } from '../../core/outcome/redaction.js';
import { combineRedactRules } from '../../reporting/redact-rules.js';
import { registeredClientsOf } from '../../workflow/client/workflow-client.js';
import type { DashboardContext } from './context.js';

export class Masking {
  readonly #context: DashboardContext;
  #rules: readonly Redact[] = [];
  #combined: Redact | undefined;

  constructor(context: DashboardContext) {
    this.#context = context;
  }

  /** Stays the same object until workflows add a rule, because cached previews are compared by it. */
  get rule(): Redact | undefined {
    const { getHandlerPlans, runtime, config } = this.#context;
    const owners = [...getHandlerPlans(), ...registeredClientsOf(runtime).map(({ host }) => host), config?.workflows];
    const rules = [...new Set(owners.map((owner) => owner?.redact))].filter((rule) => rule !== undefined);
    if (rules.some((rule) => !this.#rules.includes(rule))) {
      this.#rules = rules;
      this.#combined = combineRedactRules(rules);
    }
    return this.#combined;
  }
}

export function maskingOf(context: DashboardContext): Masking {
  return context.getOrCreateService(createMasking);
}

function createMasking(context: DashboardContext): Masking {
  return new Masking(context);
}
