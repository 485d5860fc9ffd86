// Lists the retries that wait in the workers and on retry topics, and makes them due.
import { seconds } from '../../../core/base/options.js';
import { MessageCopyPublisher, copyMessageWithContent } from '../../../core/client/message-copies.js';
import { WriterSchemas } from '../../../core/client/writer-schemas.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import { withoutPartition } from '../../../core/message/topic-name.js';
import { dueRetryLetterProperties, readRetryLetter, type RetryLetter } from '../../../core/outcome/retry-letter.js';
import type { Subscription } from '../../../ports/transport.js';
import { retrySubscriptionSpec, type HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import { handlerIdentityOf } from '../../../handlers/status/handler-identity.js';
import { sendCommand } from '../workers/worker-commands.js';
import type { Inspection } from './inspection.js';
import { RetriesLock } from './retries-lock.js';
import { ALL_TIME, readRange, type TimeRange } from './topic-range.js';
import type { RetriesOptions, RetriesResult, WaitingMessage } from './types.js';

/** The broker may deliver such a letter while it is being replaced, and the handler would run twice. */
const NEARLY_DUE_MS = seconds(5);

function plansOf(inspection: Inspection, { handler }: RetriesOptions): readonly HandlerPlan[] {
  return handler === undefined ? inspection.start.plans : [inspection.planOf(handler)];
}

export async function listRetries(inspection: Inspection, options: RetriesOptions): Promise<RetriesResult> {
  const { id, limit = 50, onProgress } = options;
  const retries: WaitingMessage[] = [];
  let total = 0;
  const add = (retry: WaitingMessage): void => {
    if (total < limit || retries.length < limit) retries.push(retry);
    total += 1;
    onProgress?.(total);
  };
  for (const plan of plansOf(inspection, options)) {
    const { name: handler } = plan;
    for await (const [, { originId, attempts, dueMs }] of waitingLetters(inspection, plan, id)) {
      add({ handler, id: originId, waitsIn: 'retry-topic', failures: attempts, dueMs });
    }
    for (const { waitingRetries } of await inspection.reportsOf(plan)) {
      for (const { messageId, failures, dueInMs } of waitingRetries.rows.filter(
        (row) => id === undefined || row.messageId === id,
      )) {
        add({ handler, id: messageId, waitsIn: 'worker', failures, dueMs: inspection.clock.now() + dueInMs });
      }
      const unlisted = waitingRetries.total - waitingRetries.rows.length;
      if (unlisted > 0) inspection.note('Each worker lists only its earliest retries.');
      if (id === undefined) total += unlisted;
    }
  }
  return { total, retries, ...inspection.findings };
}

export async function runRetries(
  inspection: Inspection,
  options: RetriesOptions,
): Promise<Omit<RetriesResult, 'retries'>> {
  const { id, onProgress } = options;
  let total = 0;
  const count = (added: number): void => {
    total += added;
    onProgress?.(total);
  };
  let hasSeenAll = true;
  for (const plan of plansOf(inspection, options)) {
    if (inspection.signal.aborted) break;
    // A retry that fails again must not be advanced a second time.
    const letters = waitingLetters(inspection, plan, id, { sinceMs: 0, untilMs: inspection.clock.now() });
    count(await advanceInWorkers(inspection, plan, id));
    if (!(await advanceLetters(inspection, plan, letters, count))) hasSeenAll = false;
  }
  if (id !== undefined && total === 0 && hasSeenAll) {
    inspection.noteShortfall(`Found no waiting retry of message ${id}.`);
  }
  return { total, ...inspection.findings };
}

export async function* waitingLetters(
  inspection: Inspection,
  plan: HandlerPlan,
  id: string | undefined,
  range: TimeRange = ALL_TIME,
): AsyncGenerator<[ReceivedMessage, RetryLetter]> {
  const { subscription } = plan.spec;
  for (const partition of await inspection.retryPartitionsOf(plan)) {
    for await (const message of readRange(partition, range, inspection)) {
      const { letter } = readRetryLetter(message);
      if ((letter.subscription ?? subscription) !== subscription || (id ?? letter.originId) !== letter.originId) {
        continue;
      }
      const isAcknowledged = await inspection.isAcknowledged(subscription, message.id);
      if (!(isAcknowledged ?? letter.dueMs <= inspection.clock.now())) yield [message, letter];
    }
  }
}

async function advanceInWorkers(
  inspection: Inspection,
  plan: HandlerPlan,
  messageId: string | undefined,
): Promise<number> {
  const watch = await inspection.watchWorkers();
  if (watch === undefined) {
    inspection.noteShortfall('Set "status" to run the retries that wait in a worker.');
    return 0;
  }
  const { unblocked, unconfirmed } = await sendCommand(
    watch,
    { ...handlerIdentityOf(plan), action: 'retry-now', messageId },
    { spec: plan.spec },
  );
  for (const { worker, reason } of unconfirmed) {
    inspection.noteShortfall(`Worker ${worker} did not confirm: ${reason}.`);
  }
  return unblocked;
}

/**
 * A broker cannot deliver a delayed message early, so each letter is replaced by a copy that is due.
 * @returns false if the command has stopped waiting for its lock
 */
async function advanceLetters(
  inspection: Inspection,
  plan: HandlerPlan,
  letters: AsyncIterable<[ReceivedMessage, RetryLetter]>,
  count: (added: number) => void,
): Promise<boolean> {
  const { transport, clock, start } = inspection;
  const copies = new MessageCopyPublisher(transport);
  const schemas = new WriterSchemas(transport);
  const { subscription } = plan.spec;
  // A consumer without permits receives nothing, but may acknowledge.
  const spec = {
    ...plan.spec,
    prefetch: 0,
    adaptivePrefetch: false,
    consumerName: start.context.consumerName('retries'),
  };
  const consumerByTopic = new Map<string, Subscription>();
  const consumerOf = async (partition: string): Promise<Subscription> => {
    const topic = withoutPartition(partition);
    const consumer = consumerByTopic.get(topic) ?? (await transport.subscribe(retrySubscriptionSpec(spec, [topic])));
    consumerByTopic.set(topic, consumer);
    return consumer;
  };
  const lock = new RetriesLock(inspection, subscription);
  try {
    for await (const [message, { dueMs }] of letters) {
      const { id, key, payload, unreadable } = message;
      const schema = await schemas.schemaOfMessage(message);
      const isDelayed = (): boolean => (dueMs || (message.deliverAtMs ?? 0)) > clock.now() + NEARLY_DUE_MS;
      const hasCursor = (await inspection.isAcknowledged(subscription, id)) !== undefined;
      const isReadable = unreadable === undefined && schema !== 'deleted';
      const needsCopy = hasCursor && isReadable && isDelayed();
      if (needsCopy && !(await lock.hold(id.topic))) return false;
      const isAcknowledged = await inspection.isAcknowledged(subscription, id);
      // Another command has replaced the letter, or it came due while this one waited for the lock.
      if (isAcknowledged === true) continue;
      // Without the cursor, a repeated command would copy the same letter again.
      if (!isReadable || isAcknowledged === undefined) {
        inspection.noteShortfall(`Skipped retries on ${id.topic} that are unreadable or may have run already.`);
        continue;
      }
      if (isDelayed()) {
        const consumer = await consumerOf(id.topic);
        const copy = copyMessageWithContent(
          message,
          { key, payload, schema },
          dueRetryLetterProperties(message.properties),
        );
        const publish = await copies.preparePublish(id.topic, copy, { subscription });
        await publish();
        await consumer.acknowledge([id]);
      }
      count(1);
    }
    return true;
  } finally {
    await Promise.all([...consumerByTopic.values(), copies, lock].map((each) => each.close()));
  }
}
