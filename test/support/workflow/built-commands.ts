// Commands without a run around them, for tests of the rules that depend only on their state.
import type { StepSpec } from '../../../src/workflow/execution/command-specs.js';
import type { CommandContext } from '../../../src/workflow/execution/command.js';
import { StepCommand } from '../../../src/workflow/execution/commands/step.js';
import { JournalFormat } from '../../../src/workflow/execution/journal-format.js';
import { AwaitedChildren } from '../../../src/workflow/execution/sagas/awaited-children.js';
import { RuleAdoption } from '../../../src/workflow/old-formats/rule-adoption.js';
import { createStepSpec } from '../../../src/workflow/execution/flow/step-command.js';
import { marker } from './built-runs.js';

export function commandContext(format = 4): CommandContext & { readonly turn: number } {
  const rules = new JournalFormat([marker({ format })]);
  const host = { has: rules.has.bind(rules), turn: 1 };
  return {
    ...host,
    record: { seed: 'seed' },
    workflow: { options: {} },
    ruleAdoption: new RuleAdoption(host, 'settlingAfterStop'),
    sagaRule: new RuleAdoption(host, 'sagaRules'),
    doubtRule: new RuleAdoption(host, 'doubtRules'),
    awaitedChildren: new AwaitedChildren(),
    isSaga: false,
    hasIrreversibleWork: false,
    isMethodRunning: true,
    acceptsUpdates: true,
    redact: undefined,
    idempotencyKeyOf: (at) => `key/${at}`,
  };
}

export interface BuiltStep extends Partial<StepSpec> {
  readonly kind?: 'step' | 'compensate';
  readonly format?: number;
}

const SPEC = createStepSpec('charge', () => 1, {
  redelivery: { maxDeliveries: 3, backoff: () => 10 },
  compensate: () => 0,
});

export const COMPENSATED: BuiltStep = { compensate: SPEC.compensate };
export const REMOTE: BuiltStep = { remote: {} as never, timeoutMs: 100 };

/** The step has three attempts, with a backoff of 10 ms. */
export function builtStep({ kind = 'step', format, ...spec }: BuiltStep = {}): StepCommand {
  const step = { ...SPEC, compensate: undefined, ...spec };
  return new StepCommand(0, 'charge', { command: kind, step }, commandContext(format));
}
