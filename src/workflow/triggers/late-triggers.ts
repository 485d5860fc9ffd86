// Finds the events of a trigger's message that come too late, and gives the message to their `onLate` functions.
//
// The store rejects most such events at once. Others prove late only after their message has been acknowledged, so the
// run gets a copy of it. The run returns the copy through its event topic, whose handler is in `returned-triggers.ts`.
import type { Delivery } from '../../core/handler/delivery.js';
import { isOutcome, success, type Outcome } from '../../core/outcome/outcome.js';
import { hasEnded } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { replaySuffix } from '../../handlers/base/replay-marks.js';
import type { ArrivedMessage } from '../../handlers/state/arrived-message.js';
import { CANCELLATION_NAME, type TriggerById } from '../define/triggers.js';
import { isIrreversibleError } from '../define/workflow-errors.js';
import { jsonBytesOf } from '../events/event-limits.js';
import { eventTopicName, type EventMessage } from '../events/event-message.js';
import { createCancelCopyEvent } from '../storage/events/inbox-item.js';
import { claimExpiryId, expiryIdOfCancellation } from './expired-events.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';
import type { IntakeResult } from '../intake/intake-result.js';
import { hasEndedDespiteCancellation } from './late-cancellations.js';
import { toTriggerCopy, type TriggerCopy } from './message-copies.js';
import type { LateEventCollector } from './trigger-events.js';
import { readByVersion, type TriggerSubscription } from './trigger-versions.js';

/** An event with a copy must fit on the event topic, also after a workflow codec has made it larger. */
const MAX_SHARE_OF_MESSAGE_LIMIT = 0.5;

/** The late events of one message. */
export class LateEvents implements LateEventCollector {
  readonly #name: string;
  readonly #subscription: TriggerSubscription;
  readonly #message: Delivery;
  readonly #encoded: () => ArrivedMessage;
  readonly #deps: IntakeDependencies;
  readonly #answers: (() => Outcome | Promise<Outcome>)[] = [];

  constructor(
    name: string,
    subscription: TriggerSubscription,
    message: Delivery,
    encoded: () => ArrivedMessage,
    deps: IntakeDependencies,
  ) {
    this.#name = name;
    this.#subscription = subscription;
    this.#message = message;
    this.#encoded = encoded;
    this.#deps = deps;
  }

  get isEmpty(): boolean {
    return this.#answers.length === 0;
  }

  withCopy(event: EventMessage): EventMessage {
    if (event.kind !== 'signal' || !this.#mayAnswer(event)) return event;
    return { ...event, triggerCopy: this.#createCopy(event) };
  }

  async collect(event: EventMessage, result: IntakeResult): Promise<boolean> {
    if (!this.#mayAnswer(event)) return false;
    if (event.kind !== 'cancel') return result.kind === 'stored' && result.ignoreReason === 'ended' && this.add(event);
    const key = { name: this.#name, id: event.id };
    const isLate =
      result.kind === 'invalid'
        ? result.isLate === true || isIrreversibleError(result.error)
        : await this.#sendCopyOfCancellation(key, event.eventId, event);
    if (!isLate) return false;
    // An earlier delivery may have been in time, and its copy may have been answered since.
    const isFirst = await claimExpiryId(expiryIdOfCancellation(key, event.eventId), this.#message, this.#deps);
    return !isFirst || this.add(event);
  }

  /**
   * Prefers the trigger of the run's version to that of the newest version.
   * @returns false if no trigger answers the event
   * @throws store errors
   */
  async add(event: EventMessage): Promise<boolean> {
    const run = await this.#deps.records.runs.get({ name: this.#name, id: event.id });
    // The run may have been deleted or retried just now.
    if (run === undefined || (event.kind !== 'cancel' && !hasEnded(run.status))) return false;
    const found = await readByVersion(this.#subscription, this.#message, this.#encoded, async (active, own) => {
      const onLate = active.triggers
        .filter((trigger) => trigger.id(own) === event.id)
        .map((trigger) => lateFunctionOf(trigger, event))
        .find((each) => each !== undefined);
      return onLate && { version: active.workflow.options.version, answer: () => onLate(own, run) };
    });
    const chosen = found.find((each) => each?.version === run.version) ?? found.find((each) => each !== undefined);
    if (chosen !== undefined) this.#answers.push(chosen.answer);
    return chosen !== undefined;
  }

  /** Returns the first outcome that keeps the message from being acknowledged, if any. @throws the errors of `onLate` */
  async answer(): Promise<Outcome> {
    const outcomes: Outcome[] = [];
    for (const answer of this.#answers) {
      const outcome = await answer();
      const isSettled = isOutcome(outcome) && (outcome.kind === 'success' || outcome.kind === 'skip');
      if (!isSettled || this.#answers.length === 1) return outcome;
      outcomes.push(outcome);
    }
    return success(...outcomes.flatMap((outcome) => (outcome.kind === 'success' ? outcome.messages : [])));
  }

  /** An operator's replay gives its events new ids, so they would look late even if their run had read them. */
  #mayAnswer(event: EventMessage): boolean {
    const { versions } = this.#subscription;
    const hasFunction = versions.some(({ triggers }) => triggers.some((each) => lateFunctionOf(each, event)));
    return hasFunction && replaySuffix(this.#message) === '';
  }

  /** @returns whether the run has ended too early for the copy, and the cancellation has not stopped it */
  async #sendCopyOfCancellation(key: WorkflowKey, cancelId: string, event: EventMessage): Promise<boolean> {
    const triggerCopy = this.#createCopy(event);
    if (triggerCopy === undefined) return false;
    const answer = await this.#deps.records.inboxes.append(key, createCancelCopyEvent({ cancelId, triggerCopy }));
    return answer === 'ended' && hasEndedDespiteCancellation(key, this.#deps);
  }

  /** Returns undefined for a message that is too large. @throws the errors of plugins */
  #createCopy(event: EventMessage): TriggerCopy | undefined {
    const { audience, maxMessageBytes } = this.#deps.outgoing;
    const topic = eventTopicName(this.#name);
    const copy: TriggerCopy = {
      ...toTriggerCopy(this.#message, this.#encoded()),
      properties: audience?.creationHooks?.applyToMessage(topic, undefined, this.#message.properties),
    };
    return jsonBytesOf([event, copy]) <= MAX_SHARE_OF_MESSAGE_LIMIT * maxMessageBytes() ? copy : undefined;
  }
}

function lateFunctionOf(trigger: TriggerById, event: EventMessage): Extract<TriggerById, { kind: 'signal' }>['onLate'] {
  return trigger.kind !== 'start' && trigger.signal === nameSentBy(event) ? trigger.onLate : undefined;
}

/** Under a reusable id, a start carries the signal of its message. */
function nameSentBy(event: EventMessage): string | undefined {
  if (event.kind === 'start') return event.signal?.name;
  if (event.kind === 'cancel') return CANCELLATION_NAME;
  return event.kind === 'signal' ? event.name : undefined;
}
