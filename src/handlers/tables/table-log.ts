// The log lines of one table. Each kind is limited, because a topic can hold millions of bad messages.
import { seconds } from '../../core/base/options.js';
import { formatMessageId, type MessageId } from '../../core/message/message-id.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { DecodeFailure } from '../base/payload.js';
import type { TableContents } from './table-contents.js';

const MAX_INVALID_KEYS_PER_LOAD = 10;
const INVALID_VALUE_INTERVAL_MS = seconds(1);

export class TableLog {
  readonly #topic: string;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #redact: (text: string) => string;
  readonly #loggedWarnings: Set<string> = new Set();
  #nextInvalidValueMs = 0;

  constructor(
    topic: string,
    { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
    redact: (text: string) => string,
  ) {
    this.#redact = redact;
    this.#topic = topic;
    this.#clock = clock;
    this.#logger = logger;
  }

  /** @param replaced the contents before a reload. */
  loaded(contents: TableContents, replaced: TableContents | undefined, startedMs: number): void {
    const topic = this.#topic;
    const { size: keys, invalidKeyCount: invalidKeys, bytes } = contents;
    const durationMs = Math.round(this.#clock.elapsedMs() - startedMs);
    this.#logger.info('table loaded', { topic, keys, invalidKeys, bytes, durationMs });
    if (keys + invalidKeys === 0 && (replaced?.size ?? 0) > 0) {
      this.#logger.warn('table is empty after a reload; unless its keys were deleted, run "pulsework doctor"', {
        topic,
      });
    }
    let logged = 0;
    for (const [key, failure] of contents.invalidValues()) {
      logged += 1;
      if (logged > MAX_INVALID_KEYS_PER_LOAD) break;
      this.#warnAboutValue(key, failure, invalidKeys);
    }
  }

  invalidValue(key: string, failure: DecodeFailure, invalidKeys: number): void {
    if (this.#clock.elapsedMs() < this.#nextInvalidValueMs) return;
    this.#nextInvalidValueMs = this.#clock.elapsedMs() + INVALID_VALUE_INTERVAL_MS;
    this.#warnAboutValue(key, failure, invalidKeys);
  }

  skippedMessage({ id, unreadable }: ReceivedMessage): void {
    const messageId = formatMessageId(id);
    if (unreadable === undefined) this.warnOnce('table ignores messages without a key', { messageId });
    else this.warnOnce('table cannot read an entry, and may lack its keys', { messageId, reason: unreadable });
  }

  delayedMessage(id: MessageId, deliverAtMs: number): void {
    if (deliverAtMs <= this.#clock.now()) return;
    const message = 'table applies a delayed message at once; publish a value only when it should take effect';
    this.warnOnce(message, { messageId: formatMessageId(id) });
  }

  overtaken(reloadInMs: number): void {
    this.#logger.warn(
      'table fell behind and may have missed deleted messages, so it loads again; give its topic a retention time that exceeds its lag',
      { topic: this.#topic, reloadInMs: Math.round(reloadInMs) },
    );
  }

  warnOnce(message: string, fields: object): void {
    if (this.#loggedWarnings.has(message)) return;
    this.#loggedWarnings.add(message);
    this.#logger.warn(message, { topic: this.#topic, ...fields });
  }

  #warnAboutValue(key: string, { error }: DecodeFailure, invalidKeys: number): void {
    const shown = { key: this.#redact(key), reason: this.#redact(error.message) };
    this.#logger.warn('table has an invalid value', { topic: this.#topic, ...shown, invalidKeys });
  }
}
