// The schema of a trigger's topic drops the fields that it does not know. A start keeps those that a later release has
// added to the input, so that a worker of that release takes the run.
import type { EncodedPayload } from '../../core/message/codec.js';
import { fieldsOfLaterReleases, withDroppedFields } from '../releases/input-fields.js';
import type { ReleasePresence } from '../releases/release-presence.js';
import { fieldsOfSchema } from '../values/schema-shape.js';
import { fromStoredValue, toStoredValue } from '../define/plain-value.js';
import type { WorkflowTrigger } from '../define/triggers.js';
import type { EventMessage } from '../events/event-message.js';
import { decodeWithoutSchema, type TriggerSubscription } from './trigger-versions.js';

/** Applies only if the payload is the input. Otherwise, only the later code can compute the input. @throws store errors */
export async function withAddedInputFields(
  events: readonly EventMessage[],
  { versions: [newest], first }: TriggerSubscription,
  encoded: () => EncodedPayload,
  presence: ReleasePresence | undefined,
): Promise<readonly EventMessage[]> {
  if (newest === undefined || presence === undefined || !events.some(({ kind }) => kind === 'start')) return events;
  const { input: schema } = newest.workflow.options;
  const changesPayload = (trigger: WorkflowTrigger): boolean =>
    trigger.kind === 'start' && (trigger.input !== undefined || trigger.topic.schema !== schema);
  if (newest.triggers.some(changesPayload)) return events;
  await presence.refreshIfOld();
  const later = fieldsOfLaterReleases(newest.workflow, presence.traits);
  if (later.length === 0) return events;
  const raw = await decodeWithoutSchema(first, encoded());
  return events.map((event) => {
    if (event.kind !== 'start') return event;
    const input = withDroppedFields(fromStoredValue(event.input), raw, fieldsOfSchema(schema).fields, later);
    return { ...event, input: toStoredValue(input, 'the workflow input') };
  });
}
