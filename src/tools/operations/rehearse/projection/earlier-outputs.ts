// Finds what the earlier code produced in a completed run. The store has its result and the inputs of its children. The
// history does not record messages, so those come from the broker.
import { MESSAGE_ID_PROPERTY } from '../../../../core/message/id-properties.js';
import { systemClock } from '../../../../system/system-clock.js';
import { WriterSchemas } from '../../../../core/client/writer-schemas.js';
import { withDates, type ReceivedMessage } from '../../../../core/message/message.js';
import { keyAsString } from '../../../../core/message/message-key.js';
import type { Topic } from '../../../../core/message/topic.js';
import { revealRoundedIntegers } from '../../../../core/message/rounded-integers.js';
import type { WorkflowKey, WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import { encodeMessage } from '../../../../handlers/base/message-encoder.js';
import { DecodeFailure, decodePayload } from '../../../../handlers/base/payload.js';
import { composeReceiveHooks } from '../../../../handlers/hooks/receive-hooks.js';
import { fromStoredValue } from '../../../../workflow/define/plain-value.js';
import { messageIdOf } from '../../../../workflow/events/workflow-ids.js';
import type { Execution } from '../../../../workflow/execution/execution.js';
import type { Inspection } from '../../messages/inspection.js';
import { existingTopics } from '../base/live-subscriptions.js';
import { readRecentMessages } from '../base/message-sample.js';
import { RESULT, type Output } from './run-outputs.js';
import type { StoredWorkflows } from '../base/stored-workflows.js';

/** For each topic. */
const MAX_MESSAGES_READ = 10_000;
const MAX_BYTES_KEPT = 16 * 1_024 * 1_024;
/** For each run. */
const MAX_CHILDREN_READ = 5;

export interface SentValue {
  readonly value: unknown;
  readonly key?: string | undefined;
}

/** The recent messages of workflows. */
export class SentMessages {
  readonly #inspection: Inspection;
  readonly #schemas: WriterSchemas;
  readonly #sinceMs: number;
  readonly #idPrefix: string;
  readonly #messagesByTopic: Map<string, Promise<ReadonlyMap<string, ReceivedMessage>>> = new Map();

  constructor(inspection: Inspection, workflow: string, sinceMs: number) {
    this.#inspection = inspection;
    this.#schemas = new WriterSchemas(inspection.transport);
    this.#sinceMs = sinceMs;
    this.#idPrefix = `workflow/${workflow}/`;
  }

  /** Returns undefined if the message is gone, or cannot be read or decoded. */
  find(topic: Topic<never>, messageId: string): Promise<SentValue | undefined> {
    return this.#find(topic, messageId).catch(() => undefined);
  }

  async #find({ name, codec }: Topic<never>, messageId: string): Promise<SentValue | undefined> {
    const { start, signal } = this.#inspection;
    const topic = start.fullName(name);
    const reading = this.#messagesByTopic.getOrInsertComputed(topic, () => this.#read(topic));
    const message = (await reading).get(messageId);
    if (message === undefined || message.unreadable !== undefined) return undefined;
    const schema = codec.pulsar === undefined ? undefined : await this.#schemas.schemaOfMessage(message);
    if (schema === 'deleted') return undefined;
    const restore = composeReceiveHooks('rehearse', start.plugins, []);
    const payload = restore ? await restore({ message, originTopic: topic, attempt: 1 }, { signal }) : message.payload;
    return sentValueOf({ ...message, payload, schema }, codec);
  }

  async #read(topic: string): Promise<ReadonlyMap<string, ReceivedMessage>> {
    const messages = new Map<string, ReceivedMessage>();
    if ((await existingTopics([topic], this.#inspection)).length === 0) return messages;
    let bytes = 0;
    for await (const message of readRecentMessages(topic, this.#sinceMs, MAX_MESSAGES_READ, this.#inspection)) {
      const id = message.properties[MESSAGE_ID_PROPERTY];
      if (id?.startsWith(this.#idPrefix) !== true) continue;
      bytes += message.payload?.length ?? 0;
      if (bytes > MAX_BYTES_KEPT) break;
      messages.set(id, message);
    }
    return messages;
  }
}

/** @returns the values by the keys of the outputs */
export async function readEarlierOutputs(
  { record }: WorkflowSnapshot,
  execution: Execution,
  outputs: readonly Output[],
  { stored, sent }: { readonly stored: StoredWorkflows; readonly sent: SentMessages | undefined },
): Promise<ReadonlyMap<string, SentValue>> {
  const earlier = new Map<string, SentValue>([[RESULT, { value: fromStoredValue(record.result) }]]);
  let children = 0;
  for (const { key, command, message } of outputs) {
    if (command?.recorded === undefined) continue;
    const { at, child: id, name } = command.recorded;
    let found: SentValue | undefined;
    if (message !== undefined) {
      found = await sent?.find(message.topic, messageIdOf(execution, command.kind === 'step' ? `${at}/1` : at));
    } else if (id !== undefined && children < MAX_CHILDREN_READ) {
      children += 1;
      found = await readChildInput({ name, id }, record.seed, stored);
    }
    if (found !== undefined) earlier.set(key, found);
  }
  return earlier;
}

async function readChildInput(
  key: WorkflowKey,
  parentSeed: string,
  stored: StoredWorkflows,
): Promise<SentValue | undefined> {
  const child = await stored.records.runs.get(key).catch(() => undefined);
  // A child that has continued or started over has another input.
  return child?.run === 1 && child.parentSeed === parentSeed ? { value: fromStoredValue(child.input) } : undefined;
}

/** Returns an output in the form in which `readEarlierOutputs` would find it, or undefined if it cannot be sent. */
export async function asSent({ value, message }: Output): Promise<SentValue | undefined> {
  if (message === undefined) return { value };
  const { topic, options = {} } = message;
  return encodeMessage({ topic, payload: value, options: withDates(options) }, systemClock).then(
    (encoded) => sentValueOf(encoded, topic.codec),
    () => undefined,
  );
}

function sentValueOf(
  message: Parameters<typeof decodePayload>[0],
  codec: Topic<never>['codec'],
): SentValue | undefined {
  const decoded = decodePayload(message, { codec, schema: undefined });
  if (decoded instanceof DecodeFailure) return undefined;
  return { value: revealRoundedIntegers(decoded), key: keyAsString(message.key) };
}
