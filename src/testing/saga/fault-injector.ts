// Stands between the steps of one run and their providers. It notes what each step has done, and injects the faults.
import { toError } from '../../core/base/errors.js';
import { sleep } from '../../core/base/async/waits.js';
import type { Delivery } from '../../core/handler/delivery.js';
import { isOutcome, poison, type Outcome } from '../../core/outcome/outcome.js';
import { STEP_ADDRESS_PROPERTY } from '../../core/formats/step-address.js';
import type { JournalEntry } from '../../core/formats/workflow-journal.js';
import type { Clock } from '../../ports/clock.js';
import type { Plugin } from '../../ports/plugin.js';
import type { WorkflowKey, WorkflowWrite } from '../../ports/workflow/workflow-store.js';
import type { RunningStep } from '../../workflow/define/step-options.js';
import { remoteStep, stepFailure } from '../../workflow/events/step-answers.js';
import type { StepCommand } from '../../workflow/execution/commands/step.js';
import { stepStubNameOf, type WrapStep } from '../workflow/stubbed-workflows.js';
import type { SagaFault, SagaFaultKind, SeenStep } from './saga-faults.js';

/** Enough for a cancellation to reach a workflow and its descendants. */
const CANCELLATION_DELIVERY_MS = 50;
const ANSWER_KINDS: ReadonlySet<JournalEntry['kind']> = new Set(['completed', 'failed', 'attempt-failed', 'stuck']);
const REFUSAL = 'checkSaga: the provider has refused';
const LOST_REQUEST = 'checkSaga: the request was lost';
const LOST_ANSWER = 'checkSaga: the answer was lost';

export interface FaultInjectorHost {
  clock(): Clock;
  /** Cancels the saga that the workflow belongs to. */
  cancel(workflow: WorkflowKey): Promise<void>;
  /** Keeps virtual time from passing while a fake waits for real timers or I/O. */
  awaitFake<T>(call: () => T | Promise<T>): Promise<T>;
}

/** One attempt of a local or remote step. */
interface Attempt<Answer> {
  run(): Promise<Answer>;
  refuse(): Answer;
  /** Ends the attempt with an error that says nothing about its effect. */
  fail(reason: string): Answer;
}

export class FaultInjector {
  readonly #faults: readonly SagaFault[];
  readonly #host: FaultInjectorHost;
  readonly #stepsByKey = new Map<string, SeenStep>();
  readonly #countsByName = new Map<string, number>();
  readonly #injected = new Set<SagaFault>();
  /** The saga is cancelled as soon as the answer of such a step is recorded. */
  readonly #stepsBeforeCancellation = new Set<SeenStep>();

  constructor(faults: readonly SagaFault[], host: FaultInjectorHost) {
    this.#faults = faults;
    this.#host = host;
  }

  /** In the order of their first attempts. */
  get steps(): readonly SeenStep[] {
    return [...this.#stepsByKey.values()];
  }

  get missedFaults(): readonly SagaFault[] {
    return this.#faults.filter((fault) => !this.#injected.has(fault));
  }

  readonly wrapStep: WrapStep = (workflow, command, stub) => {
    // `flow.map` records its concurrency in a step of its own.
    if (command.step.mapRole?.kind === 'start') return stub;
    const step = this.#see(workflow, command);
    if (stub === undefined) return undefined;
    const run = (context: RunningStep): Promise<unknown> =>
      this.#runAttempt<unknown>(step, this.#faultAt(step), {
        run: async () => {
          const answer = await this.#callFake(step, () => stub(context));
          if (!isOutcome(answer) || answer.kind === 'success') step.hasSucceeded = true;
          return answer;
        },
        refuse: () => poison(REFUSAL),
        fail: (reason) => {
          throw new Error(reason);
        },
      });
    return Object.assign(run, { replacesFunction: stub.replacesFunction === true });
  };

  /** Reaches the handlers of remote steps. */
  readonly plugin: Plugin = {
    name: 'pulsework-check-saga',
    aroundHandler: (delivery, next) => {
      const isRequest = delivery.properties[STEP_ADDRESS_PROPERTY] !== undefined;
      const step = isRequest ? this.#stepsByKey.get(remoteStep(delivery)?.idempotencyKey ?? '') : undefined;
      return step === undefined ? next() : this.#handleRequest(step, delivery, next);
    },
  };

  /** Holds the worker after a write, so that a cancellation overtakes the next step, or a child's report of its end. */
  async onWritten({ name, id }: WorkflowKey, { entries }: WorkflowWrite): Promise<void> {
    for (const step of this.#stepsBeforeCancellation) {
      const hasAnswer = entries.some((entry) => ANSWER_KINDS.has(entry.kind) && 'at' in entry && entry.at === step.at);
      if (!hasAnswer || step.workflow.name !== name || step.workflow.id !== id) continue;
      this.#stepsBeforeCancellation.delete(step);
      await this.#cancel(step);
    }
  }

  #handleRequest(step: SeenStep, delivery: Delivery, next: () => Outcome | Promise<Outcome>): Promise<Outcome> {
    const fault = this.#faultAt(step);
    const isAnswering = (fault?.step.handler ?? delivery.handler) === delivery.handler;
    return this.#runAttempt<Outcome>(step, isAnswering ? fault : undefined, {
      run: async () => {
        const outcome = await this.#callFake(step, next);
        const reply = findReply(outcome);
        if (reply !== undefined) step.handler = delivery.handler;
        if (reply !== undefined && reply.error === undefined) step.hasSucceeded = true;
        return outcome;
      },
      refuse: () => stepFailure(delivery, REFUSAL, { retry: false }),
      fail: (reason) => stepFailure(delivery, reason),
    });
  }

  async #callFake<Answer>(step: SeenStep, call: () => Answer | Promise<Answer>): Promise<Answer> {
    step.ownError = undefined;
    try {
      return await this.#host.awaitFake(call);
    } catch (error) {
      step.ownError = toError(error);
      throw error;
    }
  }

  #see({ name: workflow, id }: WorkflowKey, command: StepCommand): SeenStep {
    const idempotencyKey = command.context.idempotencyKeyOf(command.at);
    const known = this.#stepsByKey.get(idempotencyKey);
    if (known !== undefined) return known;
    const name = stepStubNameOf(command);
    const fullName = JSON.stringify([workflow, id, name]);
    const count = (this.#countsByName.get(fullName) ?? 0) + 1;
    this.#countsByName.set(fullName, count);
    const step: SeenStep = {
      label: `${name}${count === 1 ? '' : ` #${count}`} of ${workflow} ${id}`,
      name,
      workflow: { name: workflow, id },
      at: command.at,
      idempotencyKey,
      isCompensation: command.kind === 'compensate',
      undo: command.word ?? (command.compensate && 'compensation'),
      isOfSaga: () => command.context.isSaga,
      isTransactional: command.step.effects !== undefined,
      hasSucceeded: false,
      ownError: undefined,
      handler: undefined,
    };
    this.#stepsByKey.set(idempotencyKey, step);
    return step;
  }

  #faultAt({ label }: SeenStep): SagaFault | undefined {
    return this.#faults.find((fault) => fault.step.label === label);
  }

  async #runAttempt<Answer>(step: SeenStep, fault: SagaFault | undefined, attempt: Attempt<Answer>): Promise<Answer> {
    if (fault === undefined || (this.#injected.has(fault) && fault.kind !== 'answer-lost-always')) return attempt.run();
    this.#injected.add(fault);
    return this.#inject(fault.kind, step, attempt);
  }

  async #inject<Answer>(kind: SagaFaultKind, step: SeenStep, attempt: Attempt<Answer>): Promise<Answer> {
    switch (kind) {
      case 'refused':
        return attempt.refuse();
      case 'answer-lost-once':
      case 'answer-lost-always':
        await attempt.run();
        return attempt.fail(LOST_ANSWER);
      case 'cancelled-before':
        await this.#cancel(step);
        return attempt.fail(LOST_REQUEST);
      case 'cancelled-during':
        return this.#runAndCancel(step, attempt);
      case 'cancelled-and-answer-lost':
        await this.#runAndCancel(step, attempt);
        return attempt.fail(LOST_ANSWER);
      case 'cancelled-after':
        this.#stepsBeforeCancellation.add(step);
        return attempt.run();
    }
  }

  async #runAndCancel<Answer>(step: SeenStep, attempt: Attempt<Answer>): Promise<Answer> {
    try {
      return await attempt.run();
    } finally {
      await this.#cancel(step);
    }
  }

  async #cancel({ workflow }: SeenStep): Promise<void> {
    await this.#host.cancel(workflow);
    await sleep(this.#host.clock(), CANCELLATION_DELIVERY_MS);
  }
}

/** Finds the message of `stepResult` or `stepFailure`. */
function findReply(outcome: Outcome): { readonly error?: unknown } | undefined {
  if (!isOutcome(outcome) || outcome.kind !== 'success') return undefined;
  const events = outcome.messages.map(({ payload }) => payload as { kind?: unknown; payload?: object } | undefined);
  return events.find((event) => event?.kind === 'step-done')?.payload;
}
