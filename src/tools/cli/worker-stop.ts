// Stops the worker of `pulsework run` for the causes that `drainOnSignals` does not see.
import { toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import { endsWithin } from '../../core/base/async/waits.js';
import type { PulseworkConfig } from '../operations/config.js';
import type { Plugin } from '../../ports/plugin.js';
import { STOP_SIGNALS } from '../../ports/process-signals.js';
import { systemClock } from '../../system/system-clock.js';
import type { Cli } from './cli.js';
import { CliError, EXIT } from './exit-codes.js';

/** The hook may wait for a database that the interrupted startup was waiting for too. */
const STOP_HOOK_TIMEOUT_MS = seconds(5);

/** Ends a startup on a signal. The default action cannot be relied on, because any other listener turns it off. */
export class StartupSignals {
  /** Hands the signals over to `drainOnSignals`, so it must come after that plugin. */
  readonly plugin: Plugin;
  readonly #interruption: PromiseWithResolvers<never> = Promise.withResolvers();
  #error: CliError | undefined;

  constructor(cli: Cli) {
    const removers = STOP_SIGNALS.map((signal) =>
      cli.host.signals.on(signal, () => {
        this.#error = new CliError(`stopped during startup by ${signal}`, EXIT.interrupted);
        this.#interruption.reject(this.#error);
      }),
    );
    const stopListening = (): void => removers.forEach((remove) => remove());
    cli.addCleanup(stopListening);
    this.plugin = {
      name: 'pulsework-startup-signals',
      onStart: () => {
        if (this.#error !== undefined) throw this.#error;
        stopListening();
      },
    };
  }

  /** @throws CliError as soon as a signal arrives, without waiting for `work`. */
  unlessInterrupted<T>(work: Promise<T>): Promise<T> {
    return Promise.race([this.#interruption.promise, work]);
  }

  /** Wraps the config's hooks. An interrupted startup is not awaited, so the command must see that `onStop` runs. */
  wrapHooks(cli: Cli, config: PulseworkConfig): Pick<PulseworkConfig, 'onStart' | 'onStop'> {
    let hasStarted = false;
    let stopping: Promise<unknown> | undefined;
    const onStop = (): Promise<unknown> => (stopping ??= (async () => config.onStop?.())());
    const warn = (reason: string): void => cli.out.printToStderr(`warning: the "onStop" hook failed: ${reason}`);
    cli.addCleanup(async () => {
      if (this.#error === undefined || !hasStarted) return;
      const stopped = onStop().catch((error: unknown) => warn(toError(error).message));
      if (!(await endsWithin(systemClock, stopped, STOP_HOOK_TIMEOUT_MS))) {
        warn(`it did not finish within ${STOP_HOOK_TIMEOUT_MS / 1_000} s`);
      }
    });
    const onStart = async (): Promise<unknown> => {
      const result = await config.onStart?.();
      hasStarted = true;
      return result;
    };
    return { onStart, onStop };
  }
}

/** Resolves when the log can no longer be written. Until the worker has stopped, its further lines are lost. */
export function whenLogFails({ host }: Cli): Promise<Error> {
  return new Promise((resolve) => host.onOutputError?.(resolve));
}
