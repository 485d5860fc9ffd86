// `pulsework dev`: a local broker, and a worker process that restarts on change.
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { Option, type Command } from 'commander';
import { parsePort } from '../arguments.js';
import type { Cli } from '../cli.js';
import { DEV_FOLDER, writeDevBrokerUrlFile, readRunningDevBrokerUrl } from '../dev-address.js';
import { CliError } from '../exit-codes.js';
import { findConfig } from '../load-config.js';
import { readableLogger } from '../logs.js';
import { watchSources } from '../watch-sources.js';
import { DRAIN_DEADLINE_MS, WorkerSupervisor } from '../worker-supervisor.js';

interface DevOptions {
  readonly config?: string;
  readonly namespace?: string;
  readonly url?: string;
  readonly port: number;
  readonly memory?: boolean;
  readonly healthPort?: number;
  readonly dashboard: boolean;
  readonly dashboardPort?: number;
}

export function addDevCommand(program: Command, cli: Cli): void {
  cli
    .addCommand(program, 'dev', {
      description: 'Start a local broker, the dashboard and a worker that restarts on change. For development only.',
      examples: ['pulsework dev', 'pulsework dev src/billing.ts --port 6651 --memory'],
      connectsToBroker: false,
      hasJsonOption: false,
    })
    .argument('[modules...]', 'files whose exported handlers replace those of the config')
    .option('--port <port>', "the broker's port on 127.0.0.1, or 0 for any free port", parsePort, 6650)
    .option('--memory', `keep messages in memory instead of ${DEV_FOLDER}/`)
    .addOption(new Option('--url <url>', 'use this broker instead of starting one').conflicts(['port', 'memory']))
    .option('--health-port <port>', 'serve the health probes on this port', parsePort)
    .option('--dashboard-port <port>', "the dashboard's port (default: the previous one, or 8090)", parsePort)
    .option('--no-dashboard', 'do not add the dashboard to the worker')
    .action(async (modules: string[], options: DevOptions) => {
      const stopped = once(cli.interruptSignal, 'abort');
      const url = options.url ?? (await startBroker(cli, options));
      if (modules.length > 0 || options.url !== undefined || findConfig(cli.host, options.config) !== undefined)
        startWorker(cli, url, [...buildRunCommandArguments(options), '--', ...modules]);
      else cli.out.printToStderr('Found no pulsework.config.ts in this folder, so only the broker is running.');
      await stopped;
    });
}

async function startBroker(cli: Cli, { port, memory = false }: DevOptions): Promise<string> {
  const { cwd } = cli.host;
  const running = readRunningDevBrokerUrl(cwd);
  if (running !== undefined)
    throw new CliError(
      `"pulsework dev" already runs in this folder, at ${running}; if it does not, delete ${DEV_FOLDER}/dev.json`,
    );
  // Loaded here, so that the other commands start faster.
  const [{ embedded }, { sqliteStore }, { serveBroker }] = await Promise.all([
    import('../../embedded.js'),
    import('../../sqlite.js'),
    import('../../dev-server/broker-server.js'),
  ]);
  mkdirSync(join(cwd, DEV_FOLDER), { recursive: true });
  const transport = embedded(memory ? {} : { store: sqliteStore({ dir: join(cwd, DEV_FOLDER, 'broker') }) });
  cli.addCleanup(() => transport.close());
  try {
    await transport.broker.open();
    const server = await serveBroker(transport.broker, { port, logger: readableLogger(cli, 'warn') });
    cli.addCleanup(() => server.close());
    cli.addCleanup(writeDevBrokerUrlFile(cwd, server.serviceUrl));
    cli.out.printLine(
      `Development broker at ${server.serviceUrl}, with data in ${memory ? 'memory' : `${DEV_FOLDER}/`}`,
    );
    return server.serviceUrl;
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === 'EADDRINUSE') throw new CliError(`port ${port} is in use; pass --port 0 for a free one`);
    throw code === 'PEER_NOT_INSTALLED' ? new CliError(`${message}; or pass --memory`) : error;
  }
}

function buildRunCommandArguments({ config, namespace, healthPort, dashboard, dashboardPort }: DevOptions): string[] {
  return [
    `--drain-deadline=${DRAIN_DEADLINE_MS}ms`,
    ...(dashboard ? [`--dev-dashboard${dashboardPort === undefined ? '' : `=${dashboardPort}`}`] : []),
    ...(config === undefined ? [] : ['--config', config]),
    ...(namespace === undefined ? [] : ['--namespace', namespace]),
    ...(healthPort === undefined ? ['--no-health'] : ['--health-port', String(healthPort)]),
  ];
}

function startWorker(cli: Cli, url: string, args: readonly string[]): void {
  const { host, out } = cli;
  const worker = new WorkerSupervisor(() => host.fork(['run', '--pretty', ...args], { PULSAR_URL: url }), out);
  cli.addCleanup(() => worker.close());
  const failed = ({ message }: Error): void =>
    out.printToStderr(`warning: some changes will not be noticed: ${message}`);
  cli.addCleanup(watchSources(host.cwd, (file) => worker.onFileChanged(file), failed));
  worker.start();
}
