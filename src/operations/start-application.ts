// Starts the handlers and workflows of a config.
import type { Transport } from '../ports/transport.js';
import { Runtime } from '../runtime/runtime.js';
import { Workflows } from '../workflow/workflows.js';
import { defineConfig, runtimeOptionsOf, type PulseworkConfig } from './config.js';

export interface RunningApplication {
  readonly runtime: Runtime;
  /** Undefined if the config has no workflows. */
  readonly workflows: Workflows | undefined;
}

/**
 * Starts a config inside your own program. Unlike `pulsework run`, it adds no health endpoint or signal handling.
 * @throws the errors of `Runtime.start` and `Workflows.start`.
 * @example
 * const { runtime } = await startApplication(config, wireFromEnv(config.connection));
 */
export async function startApplication(config: PulseworkConfig, transport: Transport): Promise<RunningApplication> {
  const { workflows, resolve } = defineConfig(config);
  const runtime = await Runtime.start(runtimeOptionsOf(config, transport));
  try {
    return { runtime, workflows: workflows && (await Workflows.start({ resolve, ...workflows, runtime })) };
  } catch (error) {
    await runtime.drain();
    throw error;
  }
}
