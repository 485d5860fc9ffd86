// Key-ordered negative acknowledgements (PIP-493): builds the commands and reports missing broker support.
import { TransportError } from '../../../../core/base/errors.js';
import { minutes } from '../../../../core/base/options.js';
import type { SubscriptionSpec } from '../../../../core/message/subscription-spec.js';
import type { Clock } from '../../../../ports/clock.js';
import type { Logger } from '../../../../ports/logger.js';
import { LimitedLogger } from '../../../../reporting/limited-logger.js';
import type { Connection } from '../../network/connection.js';
import type { CommandBody } from '../../protocol/commands.js';
import type { MessageIdData } from '../../protocol/message-metadata.js';

type OrderedNackOption = Pick<SubscriptionSpec, 'orderedNegativeAck'>;

/** The same per-command limit as for acknowledgements. */
const MAX_IDS_PER_COMMAND = 1_000;

/** Failed ids go first, so that the broker blocks their keys before it can redeliver the returned messages. */
export function buildOrderedNackCommands(
  consumerId: number,
  failed: readonly MessageIdData[],
  returned: readonly MessageIdData[],
): readonly CommandBody<'NEGATIVE_ACK'>[] {
  const bodies: CommandBody<'NEGATIVE_ACK'>[] = [];
  for (let at = 0; at < failed.length + returned.length; at += MAX_IDS_PER_COMMAND) {
    const returnedAt = at - failed.length;
    bodies.push({
      consumerId,
      negativeAcked: failed.slice(at, at + MAX_IDS_PER_COMMAND),
      returned: returned.slice(Math.max(0, returnedAt), Math.max(0, returnedAt + MAX_IDS_PER_COMMAND)),
    });
  }
  return bodies;
}

/** Whether ordered negative acknowledgements are both requested and supported on this connection. */
export function usesOrderedNacks(
  { orderedNegativeAck: mode = 'disabled' }: OrderedNackOption,
  connection: Connection | undefined,
): boolean {
  return mode !== 'disabled' && connection?.supportsOrderedNegativeAck === true;
}

/** Whether ordered negative acknowledgements are required but unsupported. */
export function lacksRequiredOrderedNacks({ orderedNegativeAck }: OrderedNackOption, connection: Connection): boolean {
  return orderedNegativeAck === 'required' && !connection.supportsOrderedNegativeAck;
}

/** The error for a subscription that cannot keep order. @param isEnabledOnClient whether the client option is set. */
export function orderedNackUnsupportedError(topic: string, isEnabledOnClient: boolean): TransportError {
  const reason = isEnabledOnClient
    ? 'the broker does not support it'
    : 'the client option "experimentalOrderedNegativeAck" is not set';
  const text = `${topic}: "orderedNegativeAck" is "required", but ${reason}`;
  return new TransportError('NOT_SUPPORTED', text, { retriable: false });
}

/** Logs each suspended topic at most once a minute. Close it with its subscription. */
export class SuspendedSubscriptionLogger {
  readonly #logger: LimitedLogger | undefined;

  constructor(logger: Logger | undefined, clock: Clock) {
    const windowMs = minutes(1);
    this.#logger = logger === undefined ? undefined : new LimitedLogger({ logger, clock, maxRepeats: 1, windowMs });
  }

  logSuspended(subscription: string, topic: string): void {
    const text = `subscription "${subscription}" is suspended on ${topic}`;
    this.#logger?.error(`${text}: "orderedNegativeAck" is "required", but the broker does not support it`);
  }

  close(): void {
    this.#logger?.close();
  }
}
