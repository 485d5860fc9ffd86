// The faults that `checkSaga` injects at a step, and their names.
import type { CompensationWord } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';

/** Refusals come first, so that a refusal causes the rollback in which a compensation gets its own faults. */
export const SAGA_FAULT_KINDS = [
  // The step returns `poison()` without running.
  'refused',
  // The step has its effect and then throws, in its first attempt or in all.
  'answer-lost-once',
  'answer-lost-always',
  // The saga is cancelled, and the attempt throws without an effect.
  'cancelled-before',
  // The saga is cancelled between the effect and the answer, which arrives or is lost.
  'cancelled-during',
  'cancelled-and-answer-lost',
  // The saga is cancelled once the result is recorded.
  'cancelled-after',
] as const;

export type SagaFaultKind = (typeof SAGA_FAULT_KINDS)[number];

/** A step or a compensation, with all its attempts in one run of a scenario. */
export interface SeenStep {
  /** Identifies the step across runs, for example `undo charge of booking B-1` or `send #2 of invite I-1`. */
  readonly label: string;
  readonly name: string;
  readonly workflow: WorkflowKey;
  /** The number of its command. */
  readonly at: number;
  readonly idempotencyKey: string;
  readonly isCompensation: boolean;
  /** What its `compensate` says, if anything. */
  readonly undo: 'compensation' | CompensationWord | undefined;
  /** Its run or an ancestor uses `compensate`, by now or later. */
  isOfSaga(): boolean;
  /** Its writes roll back unless its result commits with them. */
  readonly isTransactional: boolean;
  /** An attempt has done the work, whether or not the workflow received its answer. */
  hasSucceeded: boolean;
  /** Set if the step's own code threw when it last ran. An injected fault does not count. */
  ownError: Error | undefined;
  /** The handler that has replied to a remote step. Others may only audit its requests. */
  handler: string | undefined;
}

export interface SagaFault {
  readonly kind: SagaFaultKind;
  readonly step: Pick<SeenStep, 'label' | 'handler'>;
}

const SEPARATOR = ', then ';

/** @param faults those of one run, each of which leads to the step of the next */
export function nameOfFaults(faults: readonly SagaFault[]): string {
  return faults.length === 0 ? 'no fault' : faults.map(({ kind, step }) => `${kind} at ${step.label}`).join(SEPARATOR);
}

/** Whether the run named `name` has these faults and further ones. */
export function leadsTo(faults: readonly SagaFault[], name: string): boolean {
  return faults.length === 0 || name.startsWith(nameOfFaults(faults) + SEPARATOR);
}
