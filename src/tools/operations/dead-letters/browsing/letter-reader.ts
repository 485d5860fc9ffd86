// Reads a dead letter topic from a known position, without locking its subscription. Also returns removed letters.
import type { MessageId } from '../../../../core/message/message-id.js';
import type { ReceivedMessage } from '../../../../core/message/message.js';
import type { Transport } from '../../../../ports/transport.js';
import type { WireTransport } from '../../../../pulsar/client/wire-transport.js';
import type { CursorDependencies } from '../backlog-cursor.js';
import { retryOnTransientError } from '../transient-retry.js';

/** With a fixed name, the next read deletes a subscription that a crash left behind. */
const TEMPORARY_SUBSCRIPTION = 'pulsework-dead-letter-reader';
const IDLE_TIMEOUT_MS = 10_000;

export interface ReadRequest {
  /** The full name of a topic or of one partition. */
  readonly topic: string;
  /** Inclusive. */
  readonly start: MessageId | 'earliest';
  readonly prefetch: number;
}

/** Operations do not depend on the embedded broker, so this names only the members in use. */
interface EmbeddedTransport extends Transport {
  readonly broker: {
    stats(topic: string): { readonly subscriptions: ReadonlyMap<string, { readonly consumers: readonly unknown[] }> };
    deleteSubscription(topic: string, subscription: string): void;
  };
}

interface Reader {
  read(signal: AbortSignal): Promise<ReceivedMessage | undefined>;
  close(): Promise<void>;
}

/** Ends when the broker is silent, which happens if it has deleted the messages. */
export async function* readTopicFrom(
  request: ReadRequest,
  services: CursorDependencies,
): AsyncGenerator<ReceivedMessage> {
  const { clock, signal } = services;
  const transport = services.transport as Transport as WireTransport | EmbeddedTransport;
  const reader = await ('client' in transport
    ? transport.client.reader({ ...request, startInclusive: true, deliverUnreadable: true })
    : retryOnTransientError(() => openEmbeddedReader(transport, request), services));
  const quiet = new AbortController();
  try {
    while (!signal.aborted) {
      const timer = clock.setTimer(IDLE_TIMEOUT_MS, () => quiet.abort());
      const message = await reader.read(quiet.signal).finally(() => timer.cancel());
      if (message === undefined) return;
      yield message;
    }
  } finally {
    await reader.close();
  }
}

async function openEmbeddedReader(
  transport: EmbeddedTransport,
  { topic, start, prefetch }: ReadRequest,
): Promise<Reader> {
  const subscription = await transport.subscribe({
    topics: [topic],
    subscription: TEMPORARY_SUBSCRIPTION,
    consumerName: TEMPORARY_SUBSCRIPTION,
    type: 'exclusive',
    initialPosition: 'latest',
    prefetch,
    deliverUnreadable: true,
  });
  const close = async (): Promise<void> => {
    await subscription.close();
    const { broker } = transport;
    if (broker.stats(topic).subscriptions.get(TEMPORARY_SUBSCRIPTION)?.consumers.length === 0) {
      broker.deleteSubscription(topic, TEMPORARY_SUBSCRIPTION);
    }
  };
  await subscription.seek(start === 'earliest' ? start : { ...start, topic }).catch(async (error: unknown) => {
    await close();
    throw error;
  });
  return { read: (signal) => subscription.receive(signal), close };
}
