// The progress of a settlement. Kept after a failure, so that a retry skips messages that have a receipt.
import type { MessageId } from '../../core/message/message-id.js';
import type { EncodedMessage } from '../../core/message/message.js';
import type { Outcome } from '../../core/outcome/outcome.js';
import type { Settlement } from '../../core/outcome/settlement.js';
import type { PublishKind, RunObserver } from '../../ports/telemetry.js';
import type { Transaction } from '../../ports/transaction.js';
import type { StallCause } from '../base/publish-failure.js';
import type { ArrivedMessage } from './arrived-message.js';

interface SettlementOrigin {
  readonly startedMs: number;
  readonly observer: RunObserver | undefined;
  /** Set if an operator triggered the settlement instead of a run. */
  readonly byOperator?: true | undefined;
}

/**
 * A class, because hundreds of these are alive at once. If they came from one object literal, V8 could decide to allocate
 * them in the old generation, which makes every later garbage collection slower.
 */
export class PendingSettlement {
  readonly outcome: Outcome;
  readonly settlement: Settlement;
  /** When the run started, for the report. */
  readonly startedMs: number;
  readonly observer: RunObserver | undefined;
  /** Messages to publish before the acknowledgement. Undefined until encoded. */
  publishes: PendingPublish[] | undefined;
  /** The transaction that holds the acknowledgement. While set, only its commit or abort is retried. */
  transaction: TransactionalAck | undefined;
  /** The broker rejected the last publish. A drain does not wait for the retry. */
  isRejected = false;
  /** Whether the circuit breaker has seen the result, or must not see it. */
  isCounted: boolean;
  /** Why the last call failed. */
  stalledBy: StallCause | undefined;
  /** Number of failed calls, used for backoff. */
  failures = 0;

  constructor(outcome: Outcome, settlement: Settlement, { startedMs, observer, byOperator }: SettlementOrigin) {
    this.outcome = outcome;
    this.settlement = settlement;
    this.startedMs = startedMs;
    this.observer = observer;
    this.isCounted = byOperator === true;
  }

  /** The payload bytes of the handler's outgoing messages. A letter shares the payload of its input. */
  get outputBytes(): number {
    let bytes = 0;
    if (this.publishes !== undefined) {
      for (const { kind, message } of this.publishes) if (kind === 'message') bytes += message.payload?.length ?? 0;
    }
    return bytes;
  }

  /** Returns a copy with the same progress. */
  with(changes: Partial<Pick<PendingSettlement, 'settlement' | 'observer'>>): PendingSettlement {
    return Object.assign(new PendingSettlement(this.outcome, this.settlement, this), this, changes);
  }
}

/** A transaction that the message is acknowledged in, or may be. */
export interface TransactionalAck {
  readonly transaction: Transaction;
  /** The acknowledged copy. If the record has a different copy, the message was redelivered. */
  readonly message: ArrivedMessage;
  /** The error of an acknowledgement in the transaction. If set, the transaction must be aborted. */
  readonly abortCause: Error | undefined;
  /** The broker confirmed this message's acknowledgement, whatever happened to the others. */
  readonly isAccepted: boolean;
  /** This transaction holds the message, or another one does after a conflict. */
  readonly isHeldByTransaction: boolean;
  /** A commit was requested and its result is unknown. */
  mayBeCommitted: boolean;
}

export interface PendingPublish {
  readonly kind: PublishKind;
  /** Full topic name. */
  readonly topic: string;
  readonly message: EncodedMessage;
  /** The run that returned the message. A publish that is repeated after a redelivery continues its trace. */
  readonly run?: RunObserver | undefined;
  /** Whether the message was stored earlier and already carries its trace context. @default false */
  readonly isRelayed?: boolean | undefined;
  /** A subscription to create if missing, so that the broker retains the message. */
  readonly initialSubscription?: string | undefined;
  /** The message id, once the broker has confirmed the publish. */
  receipt: MessageId | undefined;
}
