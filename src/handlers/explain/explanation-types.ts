// The structured result of `explain()`.
import type { BatchLimits } from '../../core/handler/batch-handler.js';
import type { OnDeadLetter } from '../../core/handler/handler-definition.js';
import type { DeadLetterChoice, RedeliveryStrategy } from '../../core/outcome/settlement.js';
import type { OrderedNegativeAckMode, Ordering } from '../../core/message/subscription-spec.js';
import type { RoutingExplanation } from './routing.js';
import type { TopologyEntry } from './topology.js';

/** The delay between a failed delivery and its retry. */
export interface WaitExplanation {
  /** The delivery that failed: 1 for the first. */
  readonly afterDelivery: number;
  /** The shortest delay in milliseconds. Equals `maxMs` if the backoff has no jitter. */
  readonly minMs: number;
  readonly maxMs: number;
  /**
   * How the retry is scheduled. Has two entries if that differs between persistent and non-persistent source topics.
   */
  readonly strategies: readonly RedeliveryStrategy[];
  /** The error message, if the handler's backoff failed and the default is used. */
  readonly policyFailure: string | undefined;
}

/** What happens to a message if the process crashes at a given stage. */
export interface CrashConsequence {
  readonly stage: string;
  readonly consequence: string;
}

/** The effective behaviour of one handler. Topic names are fully qualified. */
export interface HandlerExplanation extends TopologyEntry {
  /** Maximum number of concurrent runs, or of batches for a batch handler. */
  readonly concurrency: number;
  /** Undefined unless this is a batch handler. */
  readonly batch: BatchLimits | undefined;
  /** Omitted without `when` or `whenProperty`. */
  readonly routing?: RoutingExplanation | undefined;
  readonly ordering: Ordering;
  /** The ordering guarantee, in one sentence. */
  readonly orderingPromise: string;
  /** The Pulsar transaction timeout in milliseconds. Undefined without `transactional`. */
  readonly transactionTimeoutMs: number | undefined;
  /** True if several messages can share a transaction, and otherwise omitted. */
  readonly groupsTransactions?: boolean | undefined;
  /** Names of the error classes that have a rule in `onError`: first the handler's, then the config's. */
  readonly errorRules: readonly string[];
  /** Errors that indicate an outage if no `onError` rule of the handler matches. They precede the config's rules. */
  readonly outageRules: readonly { readonly dependency: string; readonly errors: readonly string[] }[];
  /** Each error class of each rule, in the order in which they are tried. Omitted if there are none. */
  readonly rules?:
    | readonly {
        /** The handler's option that has the rule, or `config` for the config's `onError`. */
        readonly source: 'onError' | 'outage' | 'config';
        /** The name of the class. */
        readonly error: string;
        /** Omitted unless this is an `outage` rule. */
        readonly dependency?: string | undefined;
        /** The class of an earlier rule that matches all of this rule's errors. Omitted if there is none. */
        readonly hiddenBy?: string | undefined;
      }[]
    | undefined;
  /** The names of the runtime's plugins and then of the handler's, outermost first. Omitted if there are none. */
  readonly plugins?: readonly string[] | undefined;
  /** True if `redact` is a function or has a pattern, and otherwise omitted. */
  readonly redacts?: boolean | undefined;
  /** Maximum number of attempts, including the first. */
  readonly maxDeliveries: number;
  /** The handler timeout in milliseconds, if any. */
  readonly timeoutMs: number | undefined;
  /** Milliseconds that a timed-out run may continue before it is abandoned. */
  readonly abandonAfterMs: number;
  /** Milliseconds after which a running message is redelivered. Undefined if disabled. */
  readonly ackTimeoutMs: number | undefined;
  /** Whether the client or the broker delays a message until its `deliverAt`. */
  readonly delayedDelivery: 'client' | 'broker';
  /** How many of the source topics are persistent. */
  readonly keptByBroker: 'all' | 'some' | 'none';
  /** The delay before each retry, up to the first 1,000. */
  readonly waits: readonly WaitExplanation[];
  /** Deferrals above this many milliseconds use the retry topic, if there is one. */
  readonly longestHoldMs: number;
  /** Maximum number of deliveries that wait for a retry in this process. */
  readonly maxHeld: number;
  /**
   * Maximum milliseconds from the first delivery to the final failure. Includes the longest retry delays, `maxWaitMs`
   * per batch and, if a timeout is set, `timeoutMs` and `abandonAfterMs` per run. Excludes deferrals, outages, pauses,
   * queueing and delays set by an outcome. Undefined if `maxDeliveries` exceeds 1,001.
   */
  readonly worstCaseMs: number | undefined;
  /** What happens to a message that fails permanently. */
  readonly deadLetter: DeadLetterChoice;
  /** Whether a permanent failure blocks the key until an operator intervenes. */
  readonly onDeadLetter: OnDeadLetter;
  /**
   * The requested mode of ordered nacks (PIP-493), even if the transport lacks them. `disabled` except on Key_Shared
   * with `ordering: 'key'`.
   */
  readonly orderedNegativeAck: OrderedNegativeAckMode;
  /** The initial subscription on the dead letter topic, if any. */
  readonly deadLetterSubscription: string | undefined;
  /** What happens when the broker permanently rejects a dead letter. */
  readonly onDeadLetterRefused: 'hold' | 'function' | { readonly fallbackTopic: string };
  /** The effect of a crash at each processing stage, in order. */
  readonly crashes: readonly CrashConsequence[];
  /** A readable, multi-line report on this handler. */
  readonly text: string;
}

/** Runtime settings that affect the explanation. */
export interface ExplanationSettings {
  /** Whether an AttemptStore is configured. */
  readonly recordsAttempts: boolean;
}
