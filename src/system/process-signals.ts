// Process signals. Node restores a signal's default action when its last listener is removed.
import { constants } from 'node:os';
import type { ProcessSignals } from '../ports/process-signals.js';

/** No process can listen for these; Node throws. */
const UNCATCHABLE_SIGNALS: readonly string[] = ['SIGKILL', 'SIGSTOP'];

export const systemProcessSignals: ProcessSignals = {
  // Node would accept any other name as an ordinary event that never fires.
  names: Object.keys(constants.signals).filter((name) => !UNCATCHABLE_SIGNALS.includes(name)),
  on(signal, run) {
    // Do not pass the signal name to `run`.
    const listener = (): void => run();
    process.on(signal, listener);
    return () => void process.off(signal, listener);
  },
};
