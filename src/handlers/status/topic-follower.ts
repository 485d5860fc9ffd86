// Reads a topic of the status channel until it is closed, and reopens its reader after a failure.
import { isForbiddenReaderText } from '../../core/base/broker-texts.js';
import { PulseworkError, toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import { endsWithin, sleep } from '../../core/base/async/waits.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { Clock } from '../../ports/clock.js';
import type { TopicReader, Transport } from '../../ports/transport.js';

const REOPEN_DELAY_MS = seconds(5);
/** A reader can skip a message without returning it, so the check for the end also repeats on a timer. */
const END_OF_TOPIC_POLL_INTERVAL_MS = 100;

export interface TopicFollowerOptions {
  readonly transport: Transport;
  readonly clock: Clock;
  readonly topic: string;
  readonly prefetch?: number | undefined;
  /** Called for each new reader. */
  readonly getStartPosition: () => 'earliest' | Date;
  /** @param isLive false for the messages that were stored before the reader reached the end of the topic. */
  readonly onMessage: (message: ReceivedMessage, isLive: boolean) => void;
  /** Called when the reader reaches the end of the topic, and with the error when it fails. */
  readonly onCaughtUpOrFailed?: ((error: Error | undefined) => void) | undefined;
}

export class TopicFollower {
  /** Whether the reader has read all the messages that were stored when it opened. */
  isCaughtUp = false;
  /** The latest failure, until the reader is live again. */
  error: Error | undefined;
  readonly #options: TopicFollowerOptions;
  readonly #closeController: AbortController = new AbortController();
  readonly #firstCatchUpDeferred: PromiseWithResolvers<void> = Promise.withResolvers<void>();
  #nextMessageDeferred: PromiseWithResolvers<void> | undefined;
  #reader: TopicReader | undefined;

  constructor(options: TopicFollowerOptions) {
    this.#options = options;
    void this.#readUntilClosed();
  }

  /** Resolves when the first reader is live, has failed or is closed. */
  get firstCatchUpOrFailure(): Promise<void> {
    return this.#firstCatchUpDeferred.promise;
  }

  /** Does not wait for a reader that is still opening. Never rejects. */
  async close(): Promise<void> {
    this.#closeController.abort();
    this.#firstCatchUpDeferred.resolve();
    this.#nextMessageDeferred?.resolve();
    await this.#closeReader();
  }

  async #readUntilClosed(): Promise<void> {
    const { signal } = this.#closeController;
    while (!signal.aborted) {
      await this.#readUntilFailure(signal).catch((error: unknown) =>
        this.#markCaughtUpOrFailed(withProvisioningHint(toError(error))),
      );
      await this.#closeReader();
      await sleep(this.#options.clock, REOPEN_DELAY_MS, signal);
    }
  }

  async #readUntilFailure(signal: AbortSignal): Promise<void> {
    const { transport, topic, prefetch, getStartPosition, onMessage } = this.#options;
    const reader = await transport.reader?.(topic, getStartPosition(), prefetch);
    if (reader === undefined) throw new Error(`the ${transport.name} transport has no readers`);
    this.#reader = reader;
    void this.#awaitEndOfTopic(reader);
    while (!signal.aborted) {
      const message = await reader.read(signal);
      if (message === undefined) throw new Error('the reader was closed');
      onMessage(message, this.isCaughtUp);
      this.#nextMessageDeferred?.resolve();
    }
  }

  /** Runs beside the reads, because each check costs a round trip. */
  async #awaitEndOfTopic(reader: TopicReader): Promise<void> {
    const isCurrent = (): boolean => this.#reader === reader && !this.#closeController.signal.aborted;
    while (isCurrent()) {
      const { promise: arrived } = (this.#nextMessageDeferred = Promise.withResolvers<void>());
      const hasMore = await reader.hasMessageAvailable().catch(() => true);
      if (!hasMore || !isCurrent()) break;
      await endsWithin(this.#options.clock, arrived, END_OF_TOPIC_POLL_INTERVAL_MS);
    }
    if (isCurrent()) this.#markCaughtUpOrFailed(undefined);
  }

  #markCaughtUpOrFailed(error: Error | undefined): void {
    if (this.#closeController.signal.aborted) return;
    this.isCaughtUp = error === undefined;
    this.error = error;
    this.#options.onCaughtUpOrFailed?.(error);
    this.#firstCatchUpDeferred.resolve();
  }

  async #closeReader(): Promise<void> {
    const reader = this.#reader;
    this.#reader = undefined;
    await reader?.close().catch(() => undefined);
  }
}

/** Adds the remedy for a topic that is missing or forbidden. */
export function withProvisioningHint(error: Error): Error {
  if (!(error instanceof PulseworkError) || (error.code !== 'TOPIC_NOT_FOUND' && error.code !== 'NOT_ALLOWED')) {
    return error;
  }
  const remedy = isForbiddenReaderText(error.message)
    ? 'readers need Exclusive subscriptions, so add that type to the policy subscriptionTypesEnabled; "pulsework doctor" prints the command'
    : 'run "pulsework provision" to create the topics of "status" and grant access to them';
  return new PulseworkError(error.code, `${error.message}; ${remedy}`, { cause: error });
}
