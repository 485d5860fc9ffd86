// Checks that the new release finds the idempotency records of the messages that the running one has finished.
import { toError } from '../../../../core/base/errors.js';
import { formatDuration } from '../../../../core/base/format-duration.js';
import { groupBy } from '../../../../core/base/group-by.js';
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import { formatMessageId } from '../../../../core/message/message-id.js';
import { originIdOf } from '../../../../core/message/origin.js';
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import { idempotencyScopeOf } from '../../../../handlers/status/handler-identity.js';
import type { Inspection } from '../../messages/inspection.js';
import { latestOf, type IdentityCheck } from './identity-check.js';
import type { LiveSubscription } from '../base/live-subscriptions.js';
import { withinCallTimeout } from '../base/stored-workflows.js';
import { MAX_EXAMPLES, displayText } from '../base/tally.js';
import type { RehearsalFinding } from '../base/types.js';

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
  const keylessCauses: string[] = [];
  const compareKeys: IdentityCheck['finish'] = async (deadLettered) => {
    if (store.findRecorded === undefined) return `store "${store.name}" has no findRecorded method`;
    // Only in a test do the workers share this process's memory.
    if (store.name === 'memory' && start.options.transport.name !== 'embedded') return 'its store is in memory';
    const isExpired = ({ publishTimeMs }: HandledMessage): boolean => publishTimeMs + ttlMs <= clock.now();
    const latest = latestOf(handled.filter((each) => !isExpired(each)));
    const repeats = latestOf(findLateRepeats(handled, ttlMs).filter(isExpired));
    if (latest.length + repeats.length === 0) return [];
    const lookup = store.findRecorded(
      [...latest, ...repeats].map(({ key }) => key),
      { nowMs: clock.now() },
    );
    const found = new Set(await withinCallTimeout('looking up idempotency keys', lookup, start.options));
    // A record that has outlived the new period shows that the running release keeps it longer.
    const suppressed = repeats.filter(({ key }) => found.has(key));
    if (suppressed.length > 0) return [shortPeriodFinding(plan, topic, ttlMs, suppressed)];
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
        message: `"${plan.name}" would find no record under its idempotency key, such as ${example}, for ${missing.length} of ${pluralizeCount(finished.length, 'finished message')} on ${topic}, so their duplicates would run again`,
        identity: ['idempotency keys', plan.name, topic],
        count: missing.length,
        examples: missing.slice(0, MAX_EXAMPLES).map(({ id }) => id),
        fix: 'keep the "key" function, the scope and the store, unless no duplicate of an earlier message can arrive',
      },
    ];
  };
  return {
    subject: `the idempotency keys of "${plan.name}"`,
    async add(delivery, message, isHandled) {
      try {
        const { id, publishTimeMs } = message;
        const key = keys.keyOf(delivery);
        if (isHandled && hasRecords) {
          handled.push({ key, id: formatMessageId(id), originId: originIdOf(message), publishTimeMs });
        }
        return undefined;
      } catch (error) {
        const { message: text, cause } = toError(error);
        const problem = cause === undefined ? text : `${text}: ${toError(cause).message}`;
        if (!isHandled || plan.deadLetter !== 'skip') return problem;
        keylessCauses.push(problem);
        return undefined;
      }
    },
    async finish(deadLettered) {
      const compared = await compareKeys(deadLettered);
      if (keylessCauses.length === 0) return compared;
      return [keylessFinding(plan, topic, keylessCauses), ...(typeof compared === 'string' ? [] : compared)];
    },
  };
}

/** Returns the latest message of each key that came more than `ttlMs` after the first one. */
function findLateRepeats(messages: readonly HandledMessage[], ttlMs: number): HandledMessage[] {
  const oldestFirst = messages.toSorted((a, b) => a.publishTimeMs - b.publishTimeMs);
  return [...groupBy(oldestFirst, ({ key }) => key).values()].flatMap(([first, ...repeats]) =>
    repeats.slice(-1).filter(({ publishTimeMs }) => publishTimeMs - first.publishTimeMs > ttlMs),
  );
}

/** Without a dead letter, nothing shows whether the running release has skipped these messages too. */
function keylessFinding({ name, redact }: HandlerPlan, topic: string, causes: readonly string[]): RehearsalFinding {
  return {
    check: 'messages',
    status: 'warning',
    message: `"${name}" would skip ${pluralizeCount(causes.length, 'recent message')} on ${topic}: ${displayText(causes[0] ?? '', redact)}`,
    identity: ['no idempotency key', name, topic],
    count: causes.length,
    fix: 'correct the "key" function, unless the running release skips these messages too',
  };
}

function shortPeriodFinding(
  { name }: HandlerPlan,
  topic: string,
  ttlMs: number,
  repeats: readonly HandledMessage[],
): RehearsalFinding {
  return {
    check: 'handlers',
    status: 'warning',
    message: `"${name}" would keep its idempotency records for a "ttlMs" of ${formatDuration(ttlMs)}, but ${pluralizeCount(repeats.length, 'recent duplicate')} on ${topic} came later than that, and would run again`,
    identity: ['ttlMs', name, topic, ttlMs],
    count: repeats.length,
    examples: repeats.slice(0, MAX_EXAMPLES).map(({ id }) => id),
    fix: 'check "ttlMs", which is in milliseconds',
  };
}
