// Reads the retained messages of a time range, without touching any subscription.
import { TransportError } from '../../../core/base/errors.js';
import { minutes } from '../../../core/base/options.js';
import { Alarm } from '../../../core/base/async/timers.js';
import type { ReceivedMessage } from '../../../core/message/message.js';
import type { MessageId } from '../../../core/message/message-id.js';
import type { Clock } from '../../../ports/clock.js';
import type { TopicReader, Transport } from '../../../ports/transport.js';
import type { WireReader } from '../../../pulsar/client/standalone/wire-reader.js';
import type { WireTransport } from '../../../pulsar/client/wire-transport.js';
import { ENTRIES_PER_EVENT_LOOP_TURN } from '../dead-letters/scan.js';

const PREFETCH = 250;
const END_CHECK_INTERVAL_MS = 50;
const MAX_IDLE_END_CHECKS = 1_200;
/** Producers set the publish time, so a topic is only roughly sorted by it. */
const CLOCK_SKEW_MS = minutes(1);

export interface TimeRange {
  readonly sinceMs: number;
  readonly untilMs: number;
  /** Lets the reader skip the messages up to this one. It may still return them. */
  readonly after?: MessageId | undefined;
  /** A sample may miss the messages of a producer whose clock is wrong. @default false */
  readonly isSample?: boolean | undefined;
}

export const ALL_TIME: TimeRange = { sinceMs: 0, untilMs: Infinity };

interface ReadDependencies {
  readonly transport: Transport;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** Ends early if the signal aborts. @param partition an existing partition or non-partitioned topic. */
export async function* readRange(
  partition: string,
  { sinceMs, untilMs, after, isSample = false }: TimeRange,
  { transport, clock, signal }: ReadDependencies,
): AsyncGenerator<ReceivedMessage, undefined> {
  if (signal.aborted) return;
  const reader = await openReader(transport, partition, sinceMs - (isSample ? 0 : CLOCK_SKEW_MS), after);
  // The segments of a scalable topic are interleaved, so a late message does not end the range.
  const stopMs = (reader.topics?.().length ?? 1) > 1 ? Infinity : Math.min(untilMs, clock.now()) + CLOCK_SKEW_MS;
  const { next, cancel } = readUntilEnd(reader, partition, clock, signal);
  try {
    const isPastEnd = await reader.markEnd?.();
    let count = 0;
    for (let message = await next(); message !== undefined; message = await next()) {
      count += 1;
      const { id, publishTimeMs } = message;
      if (publishTimeMs >= stopMs || isPastEnd?.(id) === true) return;
      if (publishTimeMs >= sinceMs && publishTimeMs < untilMs) yield message;
      if (count % ENTRIES_PER_EVENT_LOOP_TURN === 0) await new Promise<void>((resolve) => clock.nextTurn(resolve));
    }
  } finally {
    cancel();
    await reader.close();
  }
}

function openReader(
  transport: Transport,
  topic: string,
  startMs: number,
  after: MessageId | undefined,
): Promise<TopicReader & Partial<Pick<WireReader, 'markEnd' | 'topics'>>> {
  const start = startMs > 0 ? new Date(startMs) : 'earliest';
  const { client } = transport as Partial<WireTransport>;
  const opening =
    client?.reader({ topic, start: after ?? start, prefetch: PREFETCH, deliverUnreadable: true }) ??
    transport.reader?.(topic, start, PREFETCH);
  if (opening !== undefined) return opening;
  throw new TransportError('NOT_SUPPORTED', `the ${transport.name} transport has no reader`, { retriable: false });
}

/** A timer or a request per message would slow the scan, so the end is checked at intervals. */
function readUntilEnd(
  reader: TopicReader & Partial<Pick<WireReader, 'markEnd'>>,
  topic: string,
  clock: Clock,
  signal: AbortSignal,
): { next: () => Promise<ReceivedMessage | undefined>; cancel: () => void } {
  let idle = new AbortController();
  const alarm = new Alarm(clock, () => {
    idle.abort();
    idle = new AbortController();
  });
  const next = async (): Promise<ReceivedMessage | undefined> => {
    // A reader of the embedded broker answers without a request.
    if (reader.markEnd === undefined && !(await reader.hasMessageAvailable())) return undefined;
    for (let checks = 0; checks < MAX_IDLE_END_CHECKS; checks++) {
      if (signal.aborted) return undefined;
      alarm.ensureSet(END_CHECK_INTERVAL_MS);
      const message = await reader.read(idle.signal);
      if (message !== undefined || !(await reader.hasMessageAvailable())) return message;
    }
    throw new TransportError('CALL_TIMED_OUT', `the broker stopped delivering ${topic} before its end`, {
      retriable: true,
    });
  };
  return { next, cancel: () => alarm.cancel() };
}
