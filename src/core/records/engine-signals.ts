// A store knows few kinds of event, so the workflow engine stores its own events as signals with these names.

export const ENGINE_SIGNAL_NAMES = {
  /** A store buffers only signals for a workflow that has not started. */
  earlyCancel: 'pulsework/cancel',
  pause: 'pulsework/pause',
  retryNow: 'pulsework/retry-now',
  permit: 'pulsework/permit',
  start: 'pulsework/start',
  /** Release 1.1.0 consumes a start that follows a cancellation, but keeps a signal of this name. */
  nextStart: 'pulsework/next',
  /** The answers to updates that the journal does not contain. */
  answers: 'pulsework/answers',
} as const;

/** Each is followed by the name that the caller gave. */
export const ENGINE_SIGNAL_PREFIXES = {
  signalWithStart: 'pulsework/start/',
  update: 'pulsework/update/',
} as const;
