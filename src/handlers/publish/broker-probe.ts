// Asks whether this worker can reach the broker, so that a relay can leave its work to a worker that can.
import { PulseworkError, TransportError, toError, type ErrorCode } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import type { Clock } from '../../ports/clock.js';
import type { Transport } from '../../ports/transport.js';

const ANSWER_TIMEOUT_MS = seconds(5);
/** Any other error is an answer of the broker, which every worker would get. */
const UNREACHABLE_CODES: readonly ErrorCode[] = [
  'AUTHENTICATION_FAILED',
  'CALL_TIMED_OUT',
  'CERTIFICATE_EXPIRED',
  'CERTIFICATE_NAME_MISMATCH',
  'CERTIFICATE_UNTRUSTED',
  'CONNECTION_LOST',
  'CREDENTIALS_UNAVAILABLE',
];

export class BrokerProbe {
  readonly #transport: Transport;
  readonly #clock: Clock;
  readonly #pendingChecks: Set<(loss: Error | undefined) => void> = new Set();

  constructor(transport: Transport, clock: Clock) {
    this.#transport = transport;
    this.#clock = clock;
  }

  /**
   * A late answer to an earlier check counts too, so a slow broker is found in the end.
   * @param topic the full name of a topic that the caller publishes to
   * @returns why the broker cannot be reached, or undefined if it can
   */
  check(topic: string): Promise<Error | undefined> {
    return new Promise((resolve) => {
      const end = (loss: Error | undefined): void => {
        timer.cancel();
        this.#pendingChecks.delete(end);
        resolve(loss);
      };
      const text = `the broker did not answer within ${ANSWER_TIMEOUT_MS} ms`;
      const timer = this.#clock.setTimer(ANSWER_TIMEOUT_MS, () =>
        end(new TransportError('CONNECTION_LOST', text, { retriable: true })),
      );
      this.#pendingChecks.add(end);
      this.#ask(topic).then(
        () => this.cancelChecks(),
        (error: unknown) => (isUnreachable(error) ? end(toError(error)) : this.cancelChecks()),
      );
    });
  }

  /** Ends the pending checks as if the broker had answered. */
  cancelChecks(): void {
    for (const end of this.#pendingChecks) end(undefined);
  }

  async #ask(topic: string): Promise<void> {
    if (this.#transport.ping !== undefined) await this.#transport.ping(topic);
    else await (await this.#transport.publisher(topic)).close();
  }
}

function isUnreachable(error: unknown): boolean {
  return error instanceof PulseworkError && UNREACHABLE_CODES.includes(error.code);
}
