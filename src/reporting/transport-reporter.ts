// Routes a transport's log lines and stalls: to the runtime that observes it, or else to the transport's own logger.
import { toError } from '../core/base/errors.js';
import type { Clock } from '../ports/clock.js';
import type { Logger } from '../ports/logger.js';
import type { Stall, TransportObserver } from '../ports/transport.js';
import { StallRegistry } from './stall-registry.js';

export class TransportReporter implements TransportObserver {
  /** Writes to the transport's own logger if it has one, otherwise to the runtime's. */
  readonly logger: Logger = {
    isEnabled: (level) => this.#targetLogger !== undefined && (this.#targetLogger.isEnabled?.(level) ?? true),
    debug: (message, fields) => this.#targetLogger?.debug(message, fields),
    info: (message, fields) => this.#targetLogger?.info(message, fields),
    warn: (message, fields) => this.#targetLogger?.warn(message, fields),
    error: (message, fields) => this.#targetLogger?.error(message, fields),
  };
  readonly #ownLogger: Logger | undefined;
  readonly #fallbackStallRegistry: StallRegistry | undefined;
  #observer: TransportObserver | undefined;

  /** @param ownLogger the logger that the user gave the transport. It must not throw. */
  constructor(clock: Clock, ownLogger: Logger | undefined) {
    this.#ownLogger = ownLogger;
    this.#fallbackStallRegistry = ownLogger && new StallRegistry(clock, ownLogger);
  }

  observe(observer: TransportObserver): void {
    this.#observer = observer;
  }

  stalled(stall: Stall): () => void {
    return (this.#observer ?? this.#fallbackStallRegistry)?.stalled(stall) ?? (() => undefined);
  }

  /** The message of an error, for the text of a log line. The runtime's `redact` applies to it. */
  messageOf(thrown: unknown): string {
    const error = toError(thrown);
    return this.#observer?.redactedMessageOf?.(error) ?? error.message;
  }

  /** Call this before closing consumers and producers, so that closing them is not logged as a recovery. */
  close(): void {
    this.#fallbackStallRegistry?.close();
  }

  get #targetLogger(): Logger | undefined {
    return this.#ownLogger ?? this.#observer?.logger;
  }
}
