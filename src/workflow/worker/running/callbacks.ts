// Gives callbacks their tokens, and the events that a topic has for their keys.
import type { JournalEntry } from '../../../core/formats/workflow-journal.js';
import type { Clock } from '../../../ports/clock.js';
import type { Logger } from '../../../ports/logger.js';
import { createToken, workflowOfToken } from '../../events/callback-tokens.js';
import { callbackSubscriptionsOf } from '../../triggers/callback-triggers.js';
import {
  LATE_ANSWER_WARNING,
  keyIdOf,
  valueForVersion,
  type KeyWaiter,
  type CallbackKey,
} from '../../storage/internal/callback-keys.js';
import { keyAnswerIdOf } from '../../storage/events/update-events.js';
import { isOpenCallback, type CallbackCommand } from '../../execution/commands/waits.js';
import type { Execution } from '../../execution/execution.js';
import { isLateAnswer } from '../inbox/late-answers.js';
import type { Lease } from '../leased/lease.js';

export interface CallbackDependencies {
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Only an activation creates tokens, so a query never shows one that is not recorded. */
export function newTokenEntry({ runnable, record }: Execution, atMs: number): JournalEntry | undefined {
  const command = runnable.find(({ awaits }) => awaits === 'token');
  return command && { kind: 'completed', at: command.at, atMs, value: createToken(record) };
}

export function callbacksWithKey({ open }: Execution, keyId: string): readonly CallbackCommand[] {
  return open.filter(isOpenCallback).filter((wait) => keyIdOfWait(wait) === keyId);
}

/** Call before the commands are recorded, so that a crash repeats it. @returns whether an event is waiting */
export async function registerCallbacks(
  waits: readonly CallbackCommand[],
  { resultsFromEarlierRun }: Execution,
  lease: Lease,
  deps: CallbackDependencies,
): Promise<boolean> {
  const { name: workflow, id } = lease.key;
  let hasEvents = false;
  for (const wait of waits) {
    // A retry or fork has kept the result of this callback.
    if (resultsFromEarlierRun?.wasRunning(wait) === true) continue;
    const { token, key } = wait.work.callback;
    if (key !== undefined) {
      hasEvents = (await withLog(wait, lease, (log, waiter) => log.addWaiter(waiter))) || hasEvents;
    } else if (workflowOfToken(token)?.id !== id) {
      deps.logger.warn(
        'workflow fork has copied the token of a callback, which answers only the original; fork again with "from" set to the callback',
        { workflow, id, callback: wait.name },
      );
    }
  }
  return hasEvents;
}

/** Takes the first event that the callback accepts. Its command must be durable, so that a replay finds that event. */
export async function takeKeyEvent(
  wait: CallbackCommand,
  execution: Execution,
  lease: Lease,
  deps: CallbackDependencies,
): Promise<JournalEntry | undefined> {
  for (const event of await withLog(wait, lease, (log, waiter) => log.eventsFor(waiter))) {
    const own = valueForVersion(event, execution.record.version);
    if (own === undefined) continue;
    if (isLateAnswer(wait, execution, event.publishedMs ?? -Infinity)) {
      deps.logger.warn(LATE_ANSWER_WARNING, { workflow: lease.key.name, id: lease.key.id, source: event.source });
      continue;
    }
    const { value, isTransformed = false } = own;
    const isParsed = isTransformed && hasSchemaOfTopic(wait, execution);
    const checked = await execution.parse(isParsed ? undefined : wait.resultSchema, value);
    if (isTransformed && (await execution.values.blockOnSecondTransform(wait, value, checked))) return undefined;
    if ('problem' in checked) {
      const fields = { workflow: lease.key.name, id: lease.key.id, callback: wait.name, reason: checked.problem };
      deps.logger.warn('workflow callback ignores an event with its key: it does not match the schema', fields);
      continue;
    }
    await withLog(wait, lease, (log, waiter) => log.take(event, waiter));
    const eventId = keyAnswerIdOf(wait.work.callback.answerName, event.eventId);
    const answer = { eventId, ...(value !== undefined && { value }), ...checked };
    return { kind: 'completed', at: wait.at, atMs: deps.clock.now(), ...answer };
  }
  return undefined;
}

/** Call if the run learns of an event for a key that none of its open callbacks has. */
export async function warnOfLateAnswer(
  keyId: string,
  { key, records }: Lease,
  deps: CallbackDependencies,
): Promise<void> {
  const event = await records.callbackKeys.of(key.name, keyId).missedEvent();
  if (event !== undefined) {
    deps.logger.warn(LATE_ANSWER_WARNING, { workflow: key.name, id: key.id, source: event.source });
  }
}

function hasSchemaOfTopic({ name, resultSchema }: CallbackCommand, { workflow }: Execution): boolean {
  return callbackSubscriptionsOf(workflow.name, [workflow])
    .filter(({ first }) => first.callback === name)
    .every(({ first }) => first.topic.schema === resultSchema);
}

function keyIdOfWait({ name, work: { callback } }: CallbackCommand): string | undefined {
  return callback.key === undefined ? undefined : keyIdOf(name, callback.key);
}

function withLog<T>(
  wait: CallbackCommand,
  lease: Lease,
  call: (log: CallbackKey, waiter: KeyWaiter) => Promise<T>,
): Promise<T> {
  const { name, id, seed } = lease.record;
  const waiter = { id, seed, answerName: wait.work.callback.answerName };
  return call(lease.records.callbackKeys.of(name, keyIdOfWait(wait) ?? ''), waiter);
}
