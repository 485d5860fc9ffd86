// Decides which messages in the range of a replay the handler receives.
import { keyAsString } from '../../../../core/message/message-key.js';
import type { ReceivedMessage } from '../../../../core/message/message.js';
import { originOf } from '../../../../core/message/origin.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import type { Inspection } from '../inspection.js';
import type { OpenLetter, OpenLetterLookup } from '../open-letters.js';
import type { ReplayOptions } from '../types.js';
import { describeExpiredRecord, describeForgottenWorkflow, type WorkflowIntake } from './forgotten-work.js';
import { MessageDecoder } from './message-decoder.js';
import { DELIVER, type PlannedStart, type Selection, type TriggerReplay } from './trigger-replay.js';

const OPEN_LETTER_SKIP_REASONS: Readonly<Record<OpenLetter, string>> = {
  retry: 'wait on a retry topic. To run them now, use "pulsework retries run"',
  'dead-letter': 'have a dead letter. To run them, use "pulsework dead-letters redrive"',
};

/** The keys to which a replay is limited, or undefined if it takes all keys. */
export function selectedKeysOf({ key, keys }: ReplayOptions): readonly string[] | undefined {
  return key === undefined ? keys : [key];
}

export class MessageSelector {
  /** Set if the workflow store has failed, so that the counts of workflows are not known. */
  storeFailure: { readonly error: unknown } | undefined;
  readonly #inspection: Inspection;
  readonly #options: ReplayOptions;
  readonly #keys: ReadonlySet<string | undefined> | undefined;
  readonly #plan: HandlerPlan;
  readonly #decoder: MessageDecoder;
  readonly #openLetterOf: OpenLetterLookup;
  readonly #triggerReplay: TriggerReplay | undefined;
  readonly #intake: WorkflowIntake | undefined;

  constructor(
    inspection: Inspection,
    options: ReplayOptions,
    openLetterOf: OpenLetterLookup,
    triggerReplay: TriggerReplay | undefined,
    intake?: WorkflowIntake,
  ) {
    this.#inspection = inspection;
    this.#options = options;
    const keys = selectedKeysOf(options);
    this.#keys = keys && new Set(keys);
    this.#plan = inspection.planOf(options.handler);
    this.#decoder = new MessageDecoder(this.#plan, inspection);
    this.#openLetterOf = openLetterOf;
    this.#triggerReplay = triggerReplay;
    this.#intake = intake;
  }

  /** @returns the decision, and the message with its schema */
  async select(received: ReceivedMessage): Promise<readonly [Selection, ReceivedMessage]> {
    if (this.#keys?.has(keyAsString(received.key)) === false) return [{ kind: 'omit' }, received];
    const message = await this.#decoder.withSchema(received);
    if (message === undefined) return [{ kind: 'skip', reason: 'cannot be read' }, received];
    const selection = (await this.#selectForTrigger(message)) ?? (await this.#selectByType(message));
    if (selection.kind !== 'deliver') return [selection, message];
    const reason =
      (await this.#describeOpenWork(message, selection.starts)) ?? (await this.#describeForgottenWork(message));
    return [reason === undefined ? selection : { kind: 'skip', reason }, message];
  }

  async #selectForTrigger(message: ReceivedMessage): Promise<Selection | undefined> {
    if (this.storeFailure !== undefined) return undefined;
    try {
      return await this.#triggerReplay?.select(message);
    } catch (error) {
      if (this.#options.newest === true || this.#options.again !== true) throw error;
      // With `again`, only the counts depend on the read, and the trigger itself waits for the store.
      this.storeFailure = { error };
      return undefined;
    }
  }

  async #selectByType(message: ReceivedMessage): Promise<Selection> {
    const { types } = this.#options;
    if (types === undefined) return DELIVER;
    const { type, isUnmatched = false } = await this.#decoder.decode(message);
    if (isUnmatched) return { kind: 'omit' };
    if (type === undefined) return { kind: 'skip', reason: 'cannot be read as an event type of the handler' };
    return types.map(String).includes(String(type)) ? DELIVER : { kind: 'omit' };
  }

  /** Returns why the message would run twice, if it would. */
  async #describeOpenWork(message: ReceivedMessage, starts: readonly PlannedStart[]): Promise<string | undefined> {
    const inspection = this.#inspection;
    const { subscription, initialPosition } = this.#plan.spec;
    // A subscription that does not exist yet receives the retained messages when a worker creates it.
    const isDoneIfUnknown = this.#options.again === true || initialPosition === 'latest';
    const isDone = (await inspection.isAcknowledged(subscription, message.id)) ?? isDoneIfUnknown;
    if (!isDone || (message.deliverAtMs ?? 0) > inspection.clock.now()) {
      return 'the workers have yet to handle';
    }
    const openLetter = this.#openLetterOf(originOf(message));
    if (openLetter === 'dead-letter' && this.#triggerReplay?.supersedesDeadLetter(starts) === true) return undefined;
    return openLetter && OPEN_LETTER_SKIP_REASONS[openLetter];
  }

  async #describeForgottenWork(message: ReceivedMessage): Promise<string | undefined> {
    if (this.#options.again === true) return undefined;
    const nowMs = this.#inspection.clock.now();
    return this.#intake === undefined
      ? describeExpiredRecord(this.#plan, message, nowMs)
      : describeForgottenWorkflow(this.#intake, message, nowMs);
  }
}
