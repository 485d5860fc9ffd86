// Chooses the route of each letter and builds its replacement.
import { originProperties, sourceRedriveProperties } from '../../../core/message/origin.js';
import type { EncodedMessage } from '../../../core/message/message.js';
import { retryTopicName } from '../../../core/message/topic-name.js';
import { STEP_ADDRESS_PROPERTY, parseStepAddress } from '../../../core/formats/step-address.js';
import { isInOrderedQueue, isWorkflowHandler } from '../../../handlers/plan/handler-plan.js';
import type { BacklogCursor } from './backlog-cursor.js';
import { loadDecryptedCopies, type RedriveCopy } from './decrypted-copies.js';
import type { LocalHandlers } from './local-handlers.js';
import { copyMessageWithContent } from '../../../core/client/message-copies.js';
import { findSourceDestination } from './source-route.js';
import { consumesTopic, type StoredLetter } from './stored-letter.js';
import { LetterRemovalSweep, type SweepDependencies, type LetterTask } from './letter-removal-sweep.js';
import type { DeadLetterResult, RedriveRoute } from './types.js';
import { packEdit } from './edit-packing.js';

const NO_HANDLER_SKIP_REASON =
  'no configured handler matches the letter; pass the config of its application, or redrive via "retry-topic" or "source"';
const STEP_REQUEST_SKIP_REASON =
  'the letter is the request of a workflow step that may already have failed; retry the workflow and purge the letter, or force it with "pulsework dead-letters redrive --via"';
const REORDERING_SKIP_REASON =
  'the handler has "ordering", and later messages of this key may have run; if the letter may run after them, redrive it with --allow-reordering, or "allowReordering" in code';
const NOOP_TASK: LetterTask = async () => 'unprocessed';

export class Redrive {
  readonly #deps: SweepDependencies;
  readonly #handlers: LocalHandlers;
  readonly #countByRoute: Partial<Record<RedriveRoute, number>> = {};
  #reorderedCount = 0;

  constructor(deps: SweepDependencies, handlers: LocalHandlers) {
    this.#deps = deps;
    this.#handlers = handlers;
  }

  async run(): Promise<DeadLetterResult> {
    const sweep = new LetterRemovalSweep(this.#deps, async (letter, cursor) => {
      if (this.#deps.options.via === undefined && isWorkflowStepRequest(letter)) return STEP_REQUEST_SKIP_REASON;
      const isReordered = mayHaveBeenOvertaken(letter);
      if (isReordered && this.#deps.options.allowReordering !== true) return REORDERING_SKIP_REASON;
      const route = this.#deps.options.via ?? (letter.handlerPlan?.retry === undefined ? 'handler' : 'retry-topic');
      const work = await this.#prepareTask(route, letter, cursor);
      if (typeof work === 'string') return work;
      this.#countByRoute[route] = (this.#countByRoute[route] ?? 0) + 1;
      if (isReordered) this.#reorderedCount += 1;
      return work;
    });
    const result = await sweep.run(() => this.#handlers.stop());
    const reordered = this.#reorderedCount;
    return { ...result, routes: this.#countByRoute, ...(reordered > 0 && { reordered }) };
  }

  async #prepareTask(route: RedriveRoute, letter: StoredLetter, cursor: BacklogCursor): Promise<LetterTask | string> {
    const { payloadCodec, options, scan } = this.#deps;
    const { originTopic, origin } = letter;
    const original = await payloadCodec.loadDecodablePayload(letter);
    if (typeof original === 'string') return (await this.#prepareDecryptedTask(route, letter, cursor)) ?? original;
    if (originTopic === undefined) return 'the letter does not record its original topic; export and publish it';
    const content =
      options.payload === undefined
        ? original
        : await payloadCodec.encodeAndValidateEdit(letter, original, options.payload);
    const copy = copyMessageWithContent(letter.message, content, letter.redriveProperties());
    const handlers = options.dryRun === true ? undefined : this.#handlers;
    const message = options.payload === undefined ? copy : await packEdit(letter, copy, scan, handlers);
    return this.#prepareCopyTask(route, letter, originTopic, { id: letter.message.id, message, origin }, cursor);
  }

  /** The letter of a producer batch stays until each of its messages has succeeded or has a letter of its own. */
  async #prepareDecryptedTask(
    route: RedriveRoute,
    letter: StoredLetter,
    cursor: BacklogCursor,
  ): Promise<LetterTask | string | undefined> {
    const { originTopic } = letter;
    if (originTopic === undefined || this.#deps.options.payload !== undefined) return undefined;
    const copies = await loadDecryptedCopies(letter, originTopic, this.#deps);
    if (typeof copies !== 'object') return copies;
    const tasks: LetterTask[] = [];
    for (const copy of copies) {
      const task = await this.#prepareCopyTask(
        route,
        letter,
        originTopic,
        copy,
        copies.length > 1 ? undefined : cursor,
      );
      if (typeof task === 'string') return task;
      tasks.push(task);
    }
    return async () => {
      const outcomes = await Promise.all(tasks.map((task) => task()));
      if (outcomes.includes('unprocessed')) return 'unprocessed';
      return outcomes.includes('failed') ? 'failed' : 'completed';
    };
  }

  /** @param cursor set if a transactional handler may acknowledge the letter together with this copy */
  async #prepareCopyTask(
    route: RedriveRoute,
    letter: StoredLetter,
    originTopic: string,
    copy: RedriveCopy,
    cursor: BacklogCursor | undefined,
  ): Promise<LetterTask | string> {
    const { options, scan } = this.#deps;
    const { handlerPlan } = letter;
    const { id, message, origin } = copy;
    if (route === 'retry-topic') return this.#prepareRetryTopicTask(letter, originTopic, copy);
    if (route === 'source') {
      const destination = await findSourceDestination(letter, originTopic, scan.topicDirectory);
      if (typeof destination === 'string') return destination;
      const properties = { ...message.properties, ...sourceRedriveProperties(origin) };
      return this.#preparePublishTask(destination.topic, { ...message, properties });
    }
    if (handlerPlan === undefined || letter.payloadReader === undefined) return NO_HANDLER_SKIP_REASON;
    const problem = this.#handlers.reasonCannotRun(handlerPlan);
    if (problem !== undefined) return problem;
    if (options.dryRun === true) return NOOP_TASK;
    const feed = await this.#handlers.waitForIdleSubscription(handlerPlan);
    return () =>
      feed.deliverToHandler({ ...message, id, publishTimeMs: scan.clock.now() }, origin, cursor?.subscription);
  }

  async #prepareRetryTopicTask(
    letter: StoredLetter,
    originTopic: string,
    { message, origin }: RedriveCopy,
  ): Promise<LetterTask | string> {
    const { handlerPlan, subscription } = letter;
    if (subscription === undefined) return 'the letter does not record which subscription failed';
    const topic = handlerPlan?.retry?.topicFor(originTopic) ?? retryTopicName(originTopic, subscription);
    const isConsumed =
      handlerPlan === undefined
        ? await this.#deps.scan.topicDirectory.has(topic)
        : handlerPlan.retry !== undefined && letter.payloadReader !== undefined;
    if (!isConsumed) return `subscription "${subscription}" has no retry topic for ${originTopic}; use another route`;
    const outdated = describeOutdatedRetryTopic(letter, originTopic, topic);
    if (outdated !== undefined) return outdated;
    const properties = { ...message.properties, ...originProperties(origin), RECONSUMETIMES: '0' };
    return this.#preparePublishTask(topic, { ...message, properties }, subscription);
  }

  async #preparePublishTask(topic: string, message: EncodedMessage, subscription?: string): Promise<LetterTask> {
    if (this.#deps.options.dryRun === true) return NOOP_TASK;
    const publish = await this.#deps.copyPublisher.preparePublish(
      topic,
      message,
      subscription === undefined ? undefined : { subscription },
    );
    return () => publish().then(() => 'completed');
  }
}

/** After a subscription is renamed, its old retry topic still exists, but no worker reads it. */
function describeOutdatedRetryTopic(letter: StoredLetter, originTopic: string, topic: string): string | undefined {
  const { ownerPlan, subscription } = letter;
  if (ownerPlan?.retry === undefined || !consumesTopic(ownerPlan, originTopic)) return undefined;
  const current = ownerPlan.retry.topicFor(originTopic);
  if (current === topic) return undefined;
  return `handler "${ownerPlan.name}" now uses the retry topic ${current}, not ${topic}; redrive via "source", or pass the config of the deployment with subscription "${subscription}"`;
}

/** The engine decides by itself what a late event means for its workflow. */
function mayHaveBeenOvertaken({ ownerPlan, message }: StoredLetter): boolean {
  return ownerPlan !== undefined && !isWorkflowHandler(ownerPlan.definition) && isInOrderedQueue(ownerPlan, message);
}

/** The workflow would neither use nor compensate the work, and its retry would repeat it. An observer cannot reply. */
function isWorkflowStepRequest({ message, handlerPlan }: StoredLetter): boolean {
  const address = message.properties[STEP_ADDRESS_PROPERTY];
  if (address === undefined) return false;
  try {
    const { replyTo } = parseStepAddress(address);
    return handlerPlan?.publishes?.has(replyTo) ?? true;
  } catch {
    return false;
  }
}
