// Finds the workflows that a message came from or went to.
import { WriterSchemas } from '../../../core/client/writer-schemas.js';
import { CORRELATION_ID_PROPERTY, MESSAGE_ID_PROPERTY } from '../../../core/message/id-properties.js';
import { formatSortablePosition } from '../../../core/message/message-id.js';
import { keyAsString } from '../../../core/message/message-key.js';
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { DecodeFailure, decodePayload } from '../../../handlers/base/payload.js';
import type { DeclaredWorkflow } from '../../../workflow/define/runnable-workflow.js';
import type { WorkflowTrigger } from '../../../workflow/define/triggers.js';
import { isSkip } from '../../../workflow/triggers/trigger-address.js';
import type { Inspection } from './inspection.js';
import type { FoundMessage } from './message-search.js';
import type { MessageStory } from './types.js';
import { describeIdLimitViolation } from '../../../workflow/events/event-limits.js';

export interface WorkflowLookup {
  readonly definitions: readonly DeclaredWorkflow[];
  get(key: WorkflowKey): Promise<WorkflowRecord | undefined>;
}

/** Workflows of different names can have the same id. */
export async function findWorkflowsById(
  id: string,
  lookup: WorkflowLookup,
  inspection: Inspection,
): Promise<WorkflowRecord[]> {
  if (id === '' || describeIdLimitViolation(id) !== undefined) return [];
  const names = [...new Set(lookup.definitions.map(({ name }) => name))];
  const records = await Promise.all(names.map((name) => lookup.get({ name, id }))).catch((error: unknown) =>
    inspection.noteShortfall('Could not read the workflow store', error),
  );
  return records?.filter((record) => record !== undefined) ?? [];
}

export async function findRelatedWorkflows(
  found: FoundMessage,
  lookup: WorkflowLookup,
  inspection: Inspection,
): Promise<MessageStory['workflows']> {
  const { key, properties } = found.message;
  const [, publisher, publisherId] = /^workflow\/([^/]+)\/([^/]+)\//.exec(properties[MESSAGE_ID_PROPERTY] ?? '') ?? [];
  const related = new Map<string, MessageStory['workflows'][number]>();
  for (const { name, options } of lookup.definitions) {
    const ids = new Set([keyAsString(key)]);
    if (publisher === name) ids.add(publisherId?.replaceAll('%2F', '/').replaceAll('%25', '%'));
    for (const trigger of options.triggers ?? []) {
      if (inspection.start.fullName(trigger.topic.name) === found.originTopic) {
        ids.add(
          await triggeredIdOf(trigger, found, inspection).catch(() => {
            inspection.note(`A trigger of ${name} could not read message ${found.originId}.`);
            return undefined;
          }),
        );
      }
    }
    for (const id of ids) {
      const record = id ? await lookup.get({ name, id }) : undefined;
      if (record !== undefined) related.set(`${name}/${id}`, { name, id: record.id, status: record.status });
    }
  }
  return [...related.values()];
}

/** The functions of a trigger depend only on the message. */
async function triggeredIdOf(
  trigger: WorkflowTrigger,
  { message, originId, originTopic: topic }: FoundMessage,
  { transport, signal }: Inspection,
): Promise<string | undefined> {
  const schema = await new WriterSchemas(transport).schemaOfMessage(message);
  const payload: unknown = await decodePayload(
    { ...message, schema: schema === 'deleted' ? undefined : schema },
    trigger.topic,
  );
  if (payload instanceof DecodeFailure) throw payload.error;
  const { id, key, orderingKey, properties, publishTimeMs, eventTimeMs } = message;
  const workflowId = trigger.id({
    id,
    originId,
    topic,
    payload,
    orderingKey,
    properties,
    publishTimeMs,
    eventTimeMs,
    signal,
    handler: '',
    subscription: '',
    attempt: 1,
    maxDeliveries: 1,
    redeliveryCount: 0,
    key: keyAsString(key),
    position: formatSortablePosition(id),
    correlationId: properties[CORRELATION_ID_PROPERTY],
  });
  return isSkip(workflowId) ? undefined : workflowId;
}
