// Decides whether a handler of the new release would accept a stored message. It stops short of the handler's code.
import { toError } from '../../../../core/base/errors.js';
import { WriterSchemas } from '../../../../core/client/writer-schemas.js';
import type { Delivery } from '../../../../core/handler/delivery.js';
import type { Logger } from '../../../../ports/logger.js';
import { DecodeFailure, type PayloadReader } from '../../../../handlers/base/payload.js';
import { composeReceiveHooks, type RestorePayload } from '../../../../handlers/hooks/receive-hooks.js';
import { HandlerRun } from '../../../../handlers/invoke/handler-run.js';
import { PayloadDecoder } from '../../../../handlers/invoke/payload-decoder.js';
import { SkippedMessage } from '../../../../handlers/invoke/router.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import type { ArrivedMessage } from '../../../../handlers/state/arrived-message.js';
import { DeliveryRecord } from '../../../../handlers/state/delivery-record.js';
import { NO_FAILURES } from '../../../../handlers/state/failure-histories.js';
import type { DeclaredWorkflow } from '../../../../workflow/define/runnable-workflow.js';
import { eventTopicName, isNewerFormat, type EventMessage } from '../../../../workflow/events/event-message.js';
import { validateEvent, type ValidationDependencies } from '../../../../workflow/intake/event-validation.js';
import {
  eventsByVersion,
  selectEvents,
  triggerSubscriptionsOf,
} from '../../../../workflow/triggers/trigger-versions.js';
import type { Inspection } from '../../messages/inspection.js';
import type { FieldUsage } from '../base/field-usage.js';

const ignore = (): undefined => undefined;
export const SILENT_LOGGER: Logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

export interface MessageProblem {
  /** `unknown` if a plugin failed, which may only need to be started. */
  readonly kind: 'rejected' | 'unknown';
  readonly cause: string;
}

/** Returns the reason why a handler would fail on a decoded message before its code runs. */
export type IntakeCheck = (delivery: Delivery, message: ArrivedMessage) => Promise<string | undefined>;

class PluginFailure extends Error {}

/** The function throws if the broker or the store fails. */
export function createMessageJudge(
  plan: HandlerPlan,
  { start, transport }: Inspection,
  fields: FieldUsage,
): (message: ArrivedMessage, check: IntakeCheck) => Promise<MessageProblem | undefined> {
  const restore = composeReceiveHooks(plan.name, start.plugins, plan.plugins ?? []);
  const watched = (reader: PayloadReader): PayloadReader => ({ ...reader, schema: fields.watching(reader.schema) });
  const readers = new Map([...plan.readers].map(([topic, reader]) => [topic, watched(reader)]));
  const patternReader = plan.patternReader && watched(plan.patternReader);
  const decoder = new PayloadDecoder({ ...plan, readers, patternReader }, restore && markingFailures(restore));
  const needsSchema = [...plan.readers.values(), plan.patternReader].some((each) => each?.codec.pulsar !== undefined);
  const schemas = new WriterSchemas(transport);
  return async (received, check) => {
    const schema = needsSchema ? await schemas.schemaOfMessage(received) : received.schema;
    if (schema === 'deleted') return { kind: 'rejected', cause: 'its schema version was deleted from the registry' };
    const message = { ...received, schema };
    const record = new DeliveryRecord(message, NO_FAILURES);
    const run = new HandlerRun();
    let payload: unknown;
    try {
      payload = await decoder.decode(record, run);
    } catch (error) {
      if (error instanceof PluginFailure) return { kind: 'unknown', cause: error.message };
      return { kind: 'rejected', cause: `the schema threw: ${toError(error).message}` };
    }
    if (payload instanceof DecodeFailure) return { kind: 'rejected', cause: payload.error.message };
    if (payload instanceof SkippedMessage) return undefined;
    const cause = await check(decoder.createDelivery(record, payload, run), message);
    return cause === undefined ? undefined : { kind: 'rejected', cause };
  };
}

function markingFailures(restore: RestorePayload): RestorePayload {
  return async (...args) => {
    try {
      return await restore(...args);
    } catch (error) {
      throw new PluginFailure(`a plugin's onReceive failed: ${toError(error).message}`);
    }
  };
}

/** Returns the checks of the event and trigger handlers, by their names. */
export function createIntakeChecks(
  declared: readonly DeclaredWorkflow[],
  deps: ValidationDependencies,
): ReadonlyMap<string, IntakeCheck> {
  const checks = new Map<string, IntakeCheck>();
  for (const name of new Set(declared.map((each) => each.name))) {
    const findProblem = async (events: readonly EventMessage[]): Promise<string | undefined> => {
      for (const event of events) {
        const checked = await validateEvent({ name, id: event.id }, event, deps);
        if ('problem' in checked) return `workflow ${JSON.stringify(name)} rejects the event: ${checked.problem}`;
      }
      return undefined;
    };
    checks.set(eventTopicName(name), ({ payload }) =>
      findProblem(isNewerFormat(payload) ? [] : [payload as EventMessage]),
    );
    for (const subscription of triggerSubscriptionsOf(deps.versions(name))) {
      checks.set(subscription.name, async (delivery, message) => {
        const versions = await eventsByVersion(subscription, delivery, () => message).catch(toError);
        if (versions instanceof Error) return `a trigger threw: ${versions.message}`;
        return findProblem(await selectEvents(name, versions, [], deps));
      });
    }
  }
  return checks;
}
