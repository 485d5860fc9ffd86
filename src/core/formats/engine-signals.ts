// A store knows few kinds of event, so the workflow engine stores its own events as signals with these names.

export const ENGINE_SIGNAL_NAMES = {
  /** A store buffers only signals for a workflow that has not started. */
  earlyCancel: 'pulsework/cancel',
  /** The message behind a cancellation whose trigger has `onLate`. It outlasts the cancellation in the inbox. */
  cancelCopy: 'pulsework/cancel-copy',
  pause: 'pulsework/pause',
  retryNow: 'pulsework/retry-now',
  permit: 'pulsework/permit',
  start: 'pulsework/start',
  /** Releases 1.2.0 to 1.9.0 store a waiting start that has options as a signal of this name. */
  nextStart: 'pulsework/next',
  /** The answers to updates that the journal does not contain. */
  answers: 'pulsework/answers',
} as const;

/** Stands for a cancellation among the names that triggers send. No caller's signal can have it. */
export const CANCELLATION_NAME: string = ENGINE_SIGNAL_NAMES.earlyCancel;

/** Each is followed by the name that the caller gave. */
export const ENGINE_SIGNAL_PREFIXES = {
  signalWithStart: 'pulsework/start/',
  update: 'pulsework/update/',
} as const;

/**
 * Says why a caller cannot send a signal of this name, if the engine would read it as its own event. `answers` is free,
 * because the engine also checks the form of its id, which no caller's signal has.
 */
export function describeReservedSignalName(name: unknown): string | undefined {
  if (typeof name !== 'string' || name === ENGINE_SIGNAL_NAMES.answers) return undefined;
  const isReserved =
    Object.values<string>(ENGINE_SIGNAL_NAMES).includes(name) ||
    Object.values(ENGINE_SIGNAL_PREFIXES).some((prefix) => name.startsWith(prefix));
  return isReserved
    ? `the signal name ${JSON.stringify(name)} is reserved for the workflow engine; choose another name`
    : undefined;
}
