// The properties that describe a failure on a dead letter. A retry letter has the attempt too.

export const DEAD_LETTER_VERSION_PROPERTY = 'pulsework-dead-letter-version';
export const CAUSE_PROPERTY = 'pulsework-cause';
export const REASON_PROPERTY = 'pulsework-reason';
export const FINGERPRINT_PROPERTY = 'pulsework-fingerprint';
export const ERROR_NAME_PROPERTY = 'pulsework-error-name';
export const ERROR_MESSAGE_PROPERTY = 'pulsework-error-message';
export const STACK_PROPERTY = 'pulsework-stack';
export const CAUSE_CHAIN_PROPERTY = 'pulsework-cause-chain';
export const HANDLER_PROPERTY = 'pulsework-handler';
export const SUBSCRIPTION_PROPERTY = 'pulsework-subscription';
export const ATTEMPT_PROPERTY = 'pulsework-attempt';
export const LAST_FAILURE_TIME_PROPERTY = 'pulsework-last-failure-time';
export const HOST_PROPERTY = 'pulsework-host';
export const PROCESS_ID_PROPERTY = 'pulsework-process-id';
export const VERSION_PROPERTY = 'pulsework-version';
