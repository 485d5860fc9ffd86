// Saves the last telemetry of a command that runs handlers.
import { toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import { endsWithin } from '../../core/base/async/waits.js';
import type { Telemetry } from '../../ports/telemetry.js';
import { systemClock } from '../../system/system-clock.js';
import type { Cli } from './cli.js';

/** With the default drain, this stays within the grace period of the manifest that `init` writes. */
const TELEMETRY_FLUSH_TIMEOUT_MS = seconds(5);

/** Runs the config's `onStart` for a redrive or replay. When the command ends, the flush precedes `onStop`. */
export async function prepareToRunHandlers(cli: Cli): Promise<void> {
  await cli.runLifecycleHooks();
  flushTelemetryAtExit(cli, (await cli.config()).telemetry);
}

/**
 * An SDK that is loaded with `--import` shuts down on SIGTERM, before the drain has ended its spans. Otherwise it
 * relies on `beforeExit`, which an explicit exit skips.
 */
export function flushTelemetryAtExit(cli: Cli, telemetry: Telemetry | undefined): void {
  if (telemetry?.flush === undefined) return;
  const callHeldListeners = cli.host.holdPreloadedListeners?.();
  const warn = (reason: string): void => cli.out.printToStderr(`warning: the last telemetry may be lost: ${reason}`);
  const flush = async (): Promise<void> => {
    try {
      await telemetry.flush?.();
    } catch (error) {
      warn(toError(error).message);
    }
    await callHeldListeners?.();
  };
  cli.addCleanup(async () => {
    if (!(await endsWithin(systemClock, flush(), TELEMETRY_FLUSH_TIMEOUT_MS))) {
      warn(`the export did not finish within ${TELEMETRY_FLUSH_TIMEOUT_MS / 1_000} s`);
    }
  });
}
