// Works out what became of a message that a search has found.
import { WriterSchemas } from '../../../core/client/writer-schemas.js';
import { jsonCodec } from '../../../core/message/codec.js';
import { keyAsString } from '../../../core/message/message-key.js';
import { findByOrigin } from '../../../core/message/origin.js';
import { combineRedactRules } from '../../../reporting/redact-rules.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import { redactAndTruncate } from '../../../handlers/status/display-text.js';
import { consumesTopic } from '../dead-letters/stored-letter.js';
import { loadAutoCodec } from '../../../schemas/installed-codec.js';
import { redactPropertyValue } from '../redact-tree.js';
import { renderStart } from '../render-value.js';
import { decodeForDisplay } from '../tail-topic.js';
import { traceIdOf } from '../trace-id.js';
import type { Inspection } from './inspection.js';
import type { FoundCopy, FoundMessage } from './message-search.js';
import { findRelatedWorkflows, type WorkflowLookup } from './related-workflows.js';
import type { HandlerFate, MessageStory } from './types.js';

const MAX_PAYLOAD_LENGTH = 16_384;

/** Receives the whole decoded payload of a story, before any redaction. */
export type PayloadListener = (story: MessageStory, payload: unknown) => Promise<void>;

export async function buildStories(
  all: readonly FoundMessage[],
  inspection: Inspection,
  lookup: WorkflowLookup | undefined,
  onPayload?: PayloadListener,
): Promise<MessageStory[]> {
  const stories: MessageStory[] = [];
  for (const found of all) {
    // An interrupted search may have missed a dead letter, so an acknowledgement would mislead.
    const known = inspection.signal.aborted ? { ...found, sourceId: undefined, copies: new Map() } : found;
    const payload = await decodePayloadOf(found, inspection);
    const story = await buildStory(known, payload, inspection, lookup);
    await onPayload?.(story, payload);
    stories.push(story);
  }
  return stories;
}

async function buildStory(
  found: FoundMessage,
  payload: unknown,
  inspection: Inspection,
  lookup: WorkflowLookup | undefined,
): Promise<MessageStory> {
  const { originId: id, originTopic: topic, publishTimeMs, message } = found;
  const { plans } = inspection.start;
  const consumers = plans.filter((plan) => consumesTopic(plan, topic));
  // The message may have passed through any handler, so the rules of all of them apply.
  const redact = combineRedactRules(plans.map((plan) => plan.redact));
  const shown = (text: string): string => redactAndTruncate(text, plans);
  const key = keyAsString(message.key);
  const handlers: HandlerFate[] = [];
  for (const plan of consumers) handlers.push(await fateOf(found, plan, inspection));
  const workflows =
    lookup &&
    (await findRelatedWorkflows(found, lookup, inspection).catch((error: unknown) =>
      inspection.noteShortfall('Could not read the workflow store', error),
    ));
  return {
    id,
    topic,
    publishTimeMs,
    handlers,
    key: key && shown(key),
    traceId: traceIdOf(message.properties),
    properties: Object.fromEntries(
      Object.entries(message.properties).map(([name, value]) => [
        shown(name),
        shown(redactPropertyValue(name, value, redact)),
      ]),
    ),
    payload: (await renderStart(payload, redact, MAX_PAYLOAD_LENGTH)).text,
    workflows: workflows ?? [],
  };
}

async function decodePayloadOf(found: FoundMessage, { start, transport }: Inspection): Promise<unknown> {
  const plan = start.plans.find((each) => consumesTopic(each, found.originTopic));
  const declared = (plan && findByOrigin(plan.readers, found))?.codec ?? jsonCodec;
  const codec = declared === jsonCodec ? await loadAutoCodec() : declared;
  const { payload } = await decodeForDisplay(found.message, codec, new WriterSchemas(transport));
  return payload;
}

/** A dead letter may have been redriven or purged, and a retry that is due may have run. */
function fateWithoutAcknowledgement({ fate, dueMs = 0 }: FoundCopy, nowMs: number): HandlerFate {
  if (dueMs > nowMs) return fate;
  return { ...fate, state: 'unknown', detail: `last known as ${fate.state}: ${fate.detail}` };
}

async function fateOf(found: FoundMessage, plan: HandlerPlan, inspection: Inspection): Promise<HandlerFate> {
  const { name: handler, spec } = plan;
  const copies = [...found.copies.values()].filter(({ fate }) => fate.handler === handler);
  for (const copy of copies.toReversed()) {
    const isAcknowledged = await inspection.isAcknowledged(copy.subscription, copy.id);
    if (isAcknowledged === false) return copy.fate;
    if (isAcknowledged === undefined) return fateWithoutAcknowledgement(copy, inspection.clock.now());
  }
  if (plan.isBroadcast) {
    const detail = 'the broker does not record which workers received a broadcast';
    return (await fateInWorker(found, plan, inspection)) ?? { handler, state: 'unknown', detail };
  }
  const { sourceId } = found;
  const isAcknowledged =
    sourceId === undefined
      ? copies.length > 0 || undefined
      : await inspection.isAcknowledged(spec.subscription, sourceId);
  if (isAcknowledged === true) {
    const wasDead = copies.some(({ fate }) => fate.state === 'dead-lettered');
    return { handler, state: 'acknowledged', detail: wasDead ? 'its dead letter was redriven or purged' : undefined };
  }
  const reported = await fateInWorker(found, plan, inspection);
  if (reported !== undefined || isAcknowledged === undefined) return reported ?? { handler, state: 'unknown' };
  return {
    handler,
    state: 'waiting',
    detail: found.message.id.batchSize > 1 ? 'or another message of its producer batch is' : undefined,
  };
}

async function fateInWorker(
  { originId }: FoundMessage,
  plan: HandlerPlan,
  inspection: Inspection,
): Promise<HandlerFate | undefined> {
  const { name: handler } = plan;
  for (const { blockedKeys, waitingRetries } of await inspection.reportsOf(plan)) {
    const blocked = blockedKeys.rows.find(({ messageId }) => messageId === originId);
    if (blocked !== undefined) return { handler, state: 'waiting', detail: `it blocks its key: ${blocked.reason}` };
    const retry = waitingRetries.rows.find(({ messageId }) => messageId === originId);
    if (retry !== undefined) {
      return {
        handler,
        state: 'retrying',
        detail: `attempt ${retry.failures + 1} is due in ${Math.ceil(retry.dueInMs / 1_000)} s`,
      };
    }
    if (waitingRetries.total > waitingRetries.rows.length) {
      inspection.note(`The workers list only the first retries of ${handler}, so a waiting message may be retrying.`);
    }
  }
  return undefined;
}
