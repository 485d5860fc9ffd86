// The properties that identify a message and link it to the messages that led to it.

/** Stays the same if the message is published again, so that consumers can detect duplicates. */
export const MESSAGE_ID_PROPERTY = 'pulsework-message-id';
/** Passed on from each input to its outgoing messages. */
export const CORRELATION_ID_PROPERTY = 'pulsework-correlation-id';
/** The id of the input that caused the message. */
export const CAUSATION_ID_PROPERTY = 'pulsework-causation-id';
