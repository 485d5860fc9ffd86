// Checks that the new release finds the idempotency records of the messages that the running one has finished.
import { toError } from '../../core/base/errors.js';
import { formatMessageId } from '../../core/message/message-id.js';
import { originIdOf } from '../../core/message/origin.js';
import type { HandlerPlan } from '../../runtime/plan/handler-plan.js';
import { idempotencyScopeOf } from '../../runtime/status/handler-identity.js';
import type { Inspection } from '../messages/inspection.js';
import { latestOf, type IdentityCheck } from './identity-check.js';
import type { LiveSubscription } from './live-subscriptions.js';
import { withinCallTimeout } from './stored-workflows.js';
import { MAX_EXAMPLES, counted, displayText } from './tally.js';

interface HandledMessage {
  readonly key: string;
  readonly id: string;
  readonly originId: string;
  readonly publishTimeMs: number;
}

/** @param running the handler's subscription, unless it is new */
export function createIdempotencyCheck(
  plan: HandlerPlan,
  topic: string,
  running: LiveSubscription | undefined,
  { clock, start }: Inspection,
): IdentityCheck | undefined {
  const keys = (plan.idempotent ?? plan.effects)?.recordedKeys;
  if (keys === undefined) return undefined;
  const { store, ttlMs } = keys;
  const scope = idempotencyScopeOf(plan);
  // A handler that gains the option has no records, and a changed scope has a finding of its own.
  const hasRecords = running?.consumers.every(({ idempotencyScope = scope }) => idempotencyScope === scope) === true;
  const handled: HandledMessage[] = [];
  return {
    subject: `the idempotency keys of "${plan.name}"`,
    async add(delivery, message, isHandled) {
      try {
        const { id, publishTimeMs } = message;
        const key = keys.keyOf(delivery);
        if (isHandled && hasRecords && publishTimeMs + ttlMs > clock.now())
          handled.push({ key, id: formatMessageId(id), originId: originIdOf(message), publishTimeMs });
        return undefined;
      } catch (error) {
        const { message: text, cause } = toError(error);
        return cause === undefined ? text : `${text}: ${toError(cause).message}`;
      }
    },
    async finish(deadLettered) {
      if (store.findRecorded === undefined) return `store "${store.name}" has no findRecorded method`;
      // Only in a test do the workers share this process's memory.
      if (store.name === 'memory' && start.options.transport.name !== 'embedded') return 'its store is in memory';
      const latest = latestOf(handled);
      if (latest.length === 0) return [];
      const lookup = store.findRecorded(
        latest.map(({ key }) => key),
        { nowMs: clock.now() },
      );
      const found = new Set(await withinCallTimeout('looking up idempotency keys', lookup, start.options));
      if (latest.every(({ key }) => found.has(key))) return [];
      const failed = await deadLettered();
      const finished = latest.filter(({ originId }) => !failed.has(originId));
      const missing = finished.filter(({ key }) => !found.has(key));
      // A few messages may wait on a retry topic, and older ones may be from before the handler had the option.
      const [newest] = missing;
      const isCommon = missing.length * 4 > finished.length && finished.slice(0, 3).some((each) => each === newest);
      if (newest === undefined || !isCommon) return [];
      const example = displayText(JSON.stringify(newest.key.split('\t')[1]), plan.redact);
      return [
        {
          check: 'handlers',
          status: 'warning',
          message: `"${plan.name}" would find no record under its idempotency key, such as ${example}, for ${missing.length} of ${counted(finished.length, 'finished message')} on ${topic}, so their duplicates would run again`,
          count: missing.length,
          examples: missing.slice(0, MAX_EXAMPLES).map(({ id }) => id),
          fix: 'keep the "key" function, the scope and the store, unless no duplicate of an earlier message can arrive',
        },
      ];
    },
  };
}
