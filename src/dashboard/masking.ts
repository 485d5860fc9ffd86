// Masks what the dashboard shows with every `redact` of the application. A value that one handler hides also reaches
// the other handlers of its topic, and the workflows that they start.
import { redactText, type Redact } from '../core/outcome/redaction.js';
import { combineRedactRules } from '../reporting/redact-rules.js';
import { registeredClientsOf } from '../workflow/client/workflow-client.js';
import type { DashboardContext } from './context.js';

/** The fields of status figures that can quote a key or an error. Names and ids stay whole, because links need them. */
const TEXT_FIELDS: ReadonlySet<string> = new Set([
  'key',
  'fullKey',
  'reason',
  'cause',
  'warning',
  'problem',
  'error',
  'brokerError',
  'fullBufferCause',
]);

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

  /** @param figures only JSON values. A worker has applied no rule but that of the handler which they describe. */
  maskFigures<T>(figures: T): T {
    const { rule } = this;
    if (rule === undefined) return figures;
    const mask = (name: string, value: unknown): unknown =>
      typeof value === 'string' && value !== '' && TEXT_FIELDS.has(name) ? redactText(value, rule) : value;
    return JSON.parse(JSON.stringify(figures, mask)) as T;
  }
}

export function maskingOf(context: DashboardContext): Masking {
  return context.getOrCreateService(createMasking);
}

function createMasking(context: DashboardContext): Masking {
  return new Masking(context);
}
