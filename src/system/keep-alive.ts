// Keeps the process alive during a wait that has no socket or timer.

/** The timer only needs to exist, not to fire. */
const MAX_TIMER_DELAY_MS = 2 ** 31 - 1;

/** Until the returned function is called, Node does not exit for lack of work. */
export function keepAlive(): () => void {
  const handle = setInterval(() => undefined, MAX_TIMER_DELAY_MS);
  return () => clearInterval(handle);
}
