// `pulsework dev`: a local broker, and a worker and other programs that restart on change.
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { Option, type Command } from 'commander';
import { parsePort } from '../arguments.js';
import type { Cli } from '../cli.js';
import {
  DEV_BROKER_FOLDER,
  DEV_FOLDER,
  DEV_VARIABLE,
  isDevBroker,
  writeDevBrokerUrlFile,
  readRunningDevBrokerUrl,
} from '../dev/dev-address.js';
import { DEV_PROGRAM_ARGUMENT } from '../dev/dev-program.js';
import { DEV_SPARE_ARGUMENT, SpareWorker, allowsSpare } from '../dev/dev-spare.js';
import { CliError, EXIT } from '../exit-codes.js';
import { findConfig } from '../load-config.js';
import { readableLogger } from '../logs.js';
import { DRAIN_DEADLINE_MS, ProcessSupervisor } from '../dev/process-supervisor.js';
import { watchReplays } from '../replay-watchdog.js';

interface DevOptions {
  readonly config?: string;
  readonly namespace?: string;
  readonly url?: string;
  readonly run?: readonly string[];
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
      examples: [
        'pulsework dev',
        'pulsework dev --run src/api.ts',
        'pulsework dev src/billing.ts --port 6651 --memory',
      ],
      connectsToBroker: false,
      hasJsonOption: false,
    })
    .argument('[modules...]', 'files whose exported handlers replace those of the config')
    .option('--run <file>', 'also run this program, such as an HTTP API; repeatable', (file, files?: string[]) => [
      ...(files ?? []),
      file,
    ])
    .option('--port <port>', "the broker's port on 127.0.0.1, or 0 for any free port", parsePort, 6650)
    .option('--memory', `keep messages in memory instead of ${DEV_FOLDER}/`)
    .addOption(new Option('--url <url>', 'use this broker instead of starting one').conflicts(['port', 'memory']))
    .option('--health-port <port>', 'serve the health probes on this port', parsePort)
    .option('--dashboard-port <port>', "the dashboard's port (default: the previous one, or 8090)", parsePort)
    .option('--no-dashboard', 'do not add the dashboard to the worker')
    .action(async (modules: string[], options: DevOptions) => {
      const { run: programs = [] } = options;
      const missing = programs.find((file) => !existsSync(resolve(cli.host.cwd, file)));
      if (missing !== undefined) throw new CliError(`${missing} does not exist`, EXIT.usage);
      const stopped = once(cli.interruptSignal, 'abort');
      const url = options.url ?? (await startBroker(cli, options));
      const processes = programs.map((file) => superviseProgram(cli, url, file, options));
      // With --url and nothing to run, the worker reports the missing config.
      const isIdle = options.url !== undefined && programs.length === 0;
      const entry = findConfig(cli.host, options.config) ?? modules[0];
      if (entry !== undefined || isIdle) {
        processes.push(superviseWorker(cli, url, entry, [...buildRunCommandArguments(options), '--', ...modules]));
      }
      if (processes.length > 0) await startAndWatch(cli, processes);
      else cli.out.printToStderr('Found no pulsework.config.ts in this folder, so only the broker is running.');
      await stopped;
    });
}

async function startBroker(cli: Cli, { port, memory = false }: DevOptions): Promise<string> {
  const { cwd } = cli.host;
  const running = readRunningDevBrokerUrl(cwd);
  if (running !== undefined) {
    throw new CliError(
      `"pulsework dev" already runs in this folder, at ${running}; if it does not, delete ${DEV_FOLDER}/dev.json`,
    );
  }
  // Loaded here, so that the other commands start faster.
  const [{ embedded }, { sqliteStore }, { serveBroker }] = await Promise.all([
    import('../../../embedded.js'),
    import('../../../sqlite.js'),
    import('../../../pulsar/server/broker-server.js'),
  ]);
  mkdirSync(join(cwd, DEV_FOLDER), { recursive: true });
  const transport = embedded(memory ? {} : { store: sqliteStore({ dir: join(cwd, DEV_BROKER_FOLDER) }) });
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
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'EADDRINUSE') throw new CliError(`port ${port} is in use; pass --port 0 for a free one`);
    throw error;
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

/** @param entry the first file that the worker imports */
function superviseWorker(cli: Cli, url: string, entry: string | undefined, args: readonly string[]): ProcessSupervisor {
  const { host, out, interruptSignal } = cli;
  const fork = (prefix: readonly string[] = []): ChildProcess => {
    const child = host.fork([...prefix, 'run', '--pretty', '--dev-rehearsal', ...args], { PULSAR_URL: url });
    const onExit = (isReplaying: unknown): void => {
      if (isReplaying !== undefined && !interruptSignal.aborted) {
        out.printToStderr(
          'error: the replay of a local workflow run never ended; look for a loop that awaits no flow call',
        );
      }
    };
    void watchReplays(child).then(onExit);
    return child;
  };
  if (entry === undefined || !allowsSpare(host.nodeOptions ?? [])) return new ProcessSupervisor('worker', fork, out);
  const spare = new SpareWorker(fork, () => fork([DEV_SPARE_ARGUMENT, resolve(host.cwd, entry)]));
  cli.addCleanup(() => spare.close());
  return new ProcessSupervisor('worker', () => spare.startWorker(), out);
}

function superviseProgram({ host, out }: Cli, url: string, file: string, options: DevOptions): ProcessSupervisor {
  // The credentials and the admin address of a cluster do not apply to the development broker. Empty counts as unset.
  const cluster = Object.keys(host.env).filter((name) => name.startsWith('PULSAR_'));
  const env = {
    ...(isDevBroker(host.cwd, url) && {
      ...Object.fromEntries(cluster.map((name) => [name, ''])),
      [DEV_VARIABLE]: '1',
    }),
    ...(options.namespace !== undefined && { PULSEWORK_NAMESPACE: options.namespace }),
    PULSAR_URL: url,
  };
  const args = [DEV_PROGRAM_ARGUMENT, resolve(host.cwd, file)];
  return new ProcessSupervisor(`program ${file}`, () => host.fork(args, env), out);
}

async function startAndWatch(cli: Cli, processes: readonly ProcessSupervisor[]): Promise<void> {
  // Loaded here, so that the other commands start faster.
  const { watchSources } = await import('../dev/watch-sources.js');
  cli.addCleanup(() => Promise.all(processes.map((each) => each.close())));
  const changed = (file: string): void => processes.forEach((each) => each.onFileChanged(file));
  const failed = ({ message }: Error): void =>
    cli.out.printToStderr(`warning: some changes will not be noticed: ${message}`);
  cli.addCleanup(await watchSources(cli.host.cwd, changed, failed));
  for (const each of processes) each.start();
}
