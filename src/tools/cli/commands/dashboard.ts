// `pulsework dashboard`: the web dashboard for a cluster, without a worker.
import { once } from 'node:events';
import type { Command } from 'commander';
import { ConfigurationError, toError } from '../../../core/base/errors.js';
import { exponentialDelayMs } from '../../../core/base/exponential-delay.js';
import { seconds } from '../../../core/base/options.js';
import { sleep } from '../../../core/base/async/waits.js';
import type { DashboardOptions } from '../../dashboard/dashboard-options.js';
import { planApplication } from '../../operations/application-plan.js';
import type { PulseworkConfig } from '../../operations/config.js';
import { ToolWorkflowClient } from '../../operations/tool-workflow-client.js';
import { Runtime } from '../../../handlers/runtime.js';
import { limitHeapGrowth } from '../../../system/heap-growth.js';
import { systemClock } from '../../../system/system-clock.js';
import { ForeignWorkflowsError } from '../../../workflow/base/namespace-check.js';
import { parsePort } from '../arguments.js';
import type { Cli } from '../cli.js';
import { jsonLogger, readableLogger } from '../logs.js';
import { prepareToRunHandlers } from '../telemetry-flush.js';

interface Flags extends Omit<DashboardOptions, 'token'> {
  readonly token: boolean;
}

export function addDashboardCommand(program: Command, cli: Cli): void {
  cli
    .addCommand(program, 'dashboard', {
      description: 'Serve the web dashboard for a cluster, without starting a worker.',
      examples: [
        'PULSAR_URL=pulsar://broker:6650 pulsework dashboard --read-only',
        'pulsework dashboard --host 0.0.0.0 --public-url https://ops.example.com/pulsework/',
      ],
      hasJsonOption: false,
    })
    .argument('[modules...]', 'files whose exported handlers replace those of the config')
    .option('--port <port>', 'the port, or 0 for any free port (default: 8090)', parsePort)
    .option('--host <address>', 'the address to listen on (default: 127.0.0.1)')
    .option('--read-only', 'reject every change')
    .option('--no-read-only', 'allow changes although the config makes the dashboard read-only')
    .option('--public-url <url>', 'the address in the browser, if it has a host name or a proxy is in between')
    .option('--trace-url <url>', 'a link to a trace, containing {traceId}')
    .option('--no-token', 'require no token; only for use behind a proxy that authenticates users')
    .action((modules: string[], flags: Flags) => serveDashboard(cli, modules, flags));
}

async function serveDashboard(cli: Cli, modules: readonly string[], flags: Flags): Promise<void> {
  limitHeapGrowth();
  // Loaded here, so that `pulsework run` does not load the dashboard.
  const { DashboardPlugin } = await import('../../dashboard/dashboard-plugin.js');
  const { TOKEN_VARIABLE } = await import('../../dashboard/dashboard-options.js');
  const application = await cli.loadApplication(modules);
  // Reports an invalid config as a usage error, before anything starts.
  planApplication(application);
  const logger = application.logger ?? (cli.host.stdout.isTTY ? readableLogger(cli, 'info') : jsonLogger(cli));
  const config = { ...application, logger };
  const inWorkers = config.plugins?.find((plugin) => plugin instanceof DashboardPlugin);
  const { port, host, publicUrl, traceUrl = inWorkers?.options.traceUrl } = flags;
  const readOnly = flags.readOnly ?? inWorkers?.options.readOnly;
  const token = flags.token && (cli.host.env[TOKEN_VARIABLE]?.trim() || undefined);
  const announce = (link: string): void => cli.out.printLine(`Dashboard at ${link}`);
  const plugins = [new DashboardPlugin({ port, host, readOnly, publicUrl, traceUrl, token }, { config, announce })];
  const stopped = once(cli.interruptSignal, 'abort');
  const { namespace, topics, workflowCodec } = config;
  // A redrive runs handlers in this process.
  if (readOnly !== true) await prepareToRunHandlers(cli);
  const transport = await cli.transport();
  const runtime = await Runtime.start({ transport, handlers: [], plugins, logger, namespace, topics, workflowCodec });
  cli.addCleanup(() => runtime.drain());
  await Promise.race([connectWorkflows(cli, runtime, config), stopped]);
  await stopped;
}

/** Retries until the store opens. The other views work meanwhile. */
async function connectWorkflows(cli: Cli, runtime: Runtime, { workflows, logger }: PulseworkConfig): Promise<void> {
  if (workflows === undefined) return;
  const { store, definitions: contracts } = workflows;
  if (store.name === 'memory') {
    logger?.warn('the workflow store is in memory; add the dashboard() plugin to the worker to see its workflows');
    return;
  }
  for (let failures = 0; !cli.interruptSignal.aborted; failures++) {
    try {
      await ToolWorkflowClient.connect({ runtime, store, contracts });
      return;
    } catch (error) {
      if (error instanceof ConfigurationError || error instanceof ForeignWorkflowsError) throw error;
      logger?.warn('cannot open the workflow store; retrying', { error: toError(error).message });
      await sleep(systemClock, exponentialDelayMs(failures, seconds(1), seconds(30)), cli.interruptSignal);
    }
  }
}
