// Tells apart our own errors that share a public `code`, so that no rule depends on the wording of a message.

export type ErrorSubcode =
  /** The topic is being unloaded, or another broker serves it. */
  | 'SERVICE_NOT_READY'
  /** A backlog quota with the policy `producer_request_hold` is exceeded. */
  | 'QUOTA_HOLDS_PRODUCERS'
  /** A backlog quota with the policy `producer_exception` is exceeded. */
  | 'QUOTA_REJECTS_PRODUCERS'
  /** `brokerMaxConnections` or `brokerMaxConnectionsPerIp` is reached. */
  | 'CONNECTION_LIMIT_REACHED'
  /** The topic's `maxMessageSize` policy has rejected a message that the broker's limit allows. */
  | 'TOPIC_SIZE_LIMIT'
  | 'SIGNAL_AFTER_END'
  | 'CANCELLATION_AFTER_TIMEOUT'
  /** A value in the history no longer matches its schema or the code. */
  | 'RECORDED_VALUE_MISMATCH'
  /** Workflow code has thrown a programming error. */
  | 'WORKFLOW_CODE_THREW'
  /** Workflow code would go on with a wrong value, or lose work. The run's timeout waits for the correction. */
  | 'WORKFLOW_MISTAKE'
  /** The determinism guard has blocked a call. */
  | 'NOT_DETERMINISTIC'
  /** Workflow code awaits something outside a step. */
  | 'NON_FLOW_AWAIT';

/** Registered, so that it works between bundles. Logs and histories leave a symbol out. */
const SUBCODE: unique symbol = Symbol.for('pulsework.error-subcode');
/** Stops at a cyclic chain of causes. */
const MAX_CAUSES = 10;

interface WithSubcode {
  readonly [SUBCODE]?: ErrorSubcode;
  readonly cause?: unknown;
}

export function withSubcode<E extends Pick<Error, 'message'>>(error: E, subcode: ErrorSubcode | undefined): E {
  return subcode === undefined ? error : Object.defineProperty(error, SUBCODE, { value: subcode });
}

/** Returns the subcode of the error, or else of its nearest cause that has one. */
export function subcodeOf(error: unknown): ErrorSubcode | undefined {
  let link = error;
  for (let depth = 0; depth <= MAX_CAUSES && typeof link === 'object' && link !== null; depth++) {
    const { [SUBCODE]: subcode, cause } = link as WithSubcode;
    if (subcode !== undefined) return subcode;
    link = cause;
  }
  return undefined;
}

/** Whether a backlog quota blocks producers, with either policy. */
export function isQuotaExceeded(error: unknown): boolean {
  const subcode = subcodeOf(error);
  return subcode === 'QUOTA_HOLDS_PRODUCERS' || subcode === 'QUOTA_REJECTS_PRODUCERS';
}
