// Decides what signals and output errors do to the `pulsework` process, unless a command handles them.
import { STOP_SIGNALS } from '../../ports/process-signals.js';
import { EXIT } from './exit-codes.js';
import type { ProcessHost } from './host.js';

/** Call it before any module of the application is loaded. */
export function handleProcessEvents(
  self: NodeJS.Process,
): Pick<ProcessHost, 'onOutputError' | 'holdPreloadedListeners'> {
  const preloaded = STOP_SIGNALS.map((signal) => ({ signal, listeners: self.listeners(signal) }));
  // Linux discards a signal that process 1 does not handle, as in a container.
  for (const signal of self.pid === 1 ? STOP_SIGNALS : []) {
    self.prependListener(signal, () => {
      if (self.listenerCount(signal) === 1) self.exit(EXIT.interrupted);
    });
  }

  let onOutputError = (error: NodeJS.ErrnoException): void => {
    // A reader such as `head` has closed the pipe.
    if (error.code === 'EPIPE') self.exit(EXIT.interrupted);
    throw error;
  };
  for (const stream of [self.stdout, self.stderr]) stream.on('error', (error: Error) => onOutputError(error));

  return {
    onOutputError: (listener) => void (onOutputError = listener),
    holdPreloadedListeners() {
      const received = new Set<NodeJS.Signals>();
      for (const { signal, listeners } of preloaded.filter((each) => each.listeners.length > 0)) {
        self.once(signal, () => received.add(signal));
        for (const listener of listeners) self.off(signal, listener);
      }
      return () =>
        Promise.allSettled(
          preloaded
            .filter(({ signal }) => received.has(signal))
            .flatMap(({ signal, listeners }) => listeners.map(async (listener) => listener(signal))),
        );
    },
  };
}
