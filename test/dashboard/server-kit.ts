// Starts a dashboard in a worker or through the command.
import { Runtime, consoleLogger, defineHandler, success, type Logger } from 'pulsework';
import { dashboard, type Dashboard, type DashboardOptions } from 'pulsework/dashboard';
import { embedded } from 'pulsework/embedded';
import { vi } from 'vitest';
import { closedAfterTest } from '../support/closed-after-test.js';
import { startCli, type CliSetup } from '../support/fixtures/run-cli.js';

export const TOKEN = 'a+token/for&the=tests%';
export const charge = defineHandler({
  name: 'charge',
  source: 'orders',
  subscription: 'billing',
  handle: () => success(),
});

export function recordedLog(): { logger: Logger; lines: unknown[] } {
  const lines: unknown[] = [];
  return { lines, logger: consoleLogger({ level: 'info', write: (line) => void lines.push(JSON.parse(line)) }) };
}

export async function startWorker(
  options: DashboardOptions = {},
): Promise<{ plugin: Dashboard; runtime: Runtime; lines: unknown[] }> {
  const { logger, lines } = recordedLog();
  const plugin = dashboard({ port: 0, ...options });
  const runtime = await Runtime.start({ transport: embedded(), handlers: [charge], plugins: [plugin], logger });
  return { plugin, runtime: closedAfterTest(runtime), lines };
}

/** Resolves when the command has printed its link. */
export async function startCommand(args: readonly string[], setup: CliSetup) {
  const command = startCli(args, setup);
  const stop = async (): Promise<number> => (command.signal(), (await command.done).code);
  closedAfterTest({ close: stop });
  const signInUrl = await vi.waitUntil(() => /(?<=Dashboard at )\S+/.exec(command.output.stdout)?.[0], 60_000);
  return { signInUrl, stop, output: command.output };
}
