// `pulsework run`: a production worker.
import { InvalidArgumentError, Option, type Command } from 'commander';
import { PulseworkError, toError } from '../../../core/base/errors.js';
import type { PulseworkConfig } from '../../operations/config.js';
import { assembleApplication } from '../../operations/start-application.js';
import { drainOnSignals } from '../../../plugins/drain-on-signals.js';
import { healthEndpoint } from '../../../plugins/health-endpoint.js';
import type { Plugin } from '../../../ports/plugin.js';
import type { Runtime } from '../../../handlers/runtime.js';
import { parseDurationMs, parsePort } from '../arguments.js';
import type { Cli } from '../cli.js';
import { withDevDashboard } from '../dev/dev-dashboard.js';
import { SPARE_MESSAGES } from '../dev/dev-spare.js';
import { CliError, EXIT } from '../exit-codes.js';
import { jsonLogger, readableLogger } from '../logs.js';
import { readManifest } from '../manifest.js';
import { flushTelemetryAtExit } from '../telemetry-flush.js';
import { StartupSignals, whenLogFails } from '../worker-stop.js';

interface RunOptions {
  readonly only?: readonly string[];
  readonly health: boolean;
  readonly healthPort?: number;
  readonly healthHost?: string;
  readonly drainDeadline?: number;
  readonly pretty?: boolean;
  readonly client: 'built-in' | 'official';
  /** Passed by `pulsework dev`: a port, or true for the default. */
  readonly devDashboard?: number | true;
  /** Passed by `pulsework dev`. */
  readonly devRehearsal?: boolean;
}

const DEFAULT_HEALTH_PORT = 8081;

export function addRunCommand(program: Command, cli: Cli): void {
  cli
    .addCommand(program, 'run', {
      description: 'Run the handlers and workflows until SIGTERM or SIGINT.',
      examples: [
        'PULSAR_URL=pulsar://broker:6650 pulsework run --health-host ::',
        'pulsework run src/billing.ts --pretty',
        'pulsework run --only Billing,checkout',
      ],
      hasJsonOption: false,
    })
    .argument('[modules...]', 'files whose exported handlers replace those of the config')
    .option('--only <names>', 'run only these handlers and workflows, separated by commas, or "none"', parseOnly)
    .option('--health-port <port>', `the port of the health probes (default: ${DEFAULT_HEALTH_PORT})`, parsePort)
    .option('--health-host <address>', 'the address of the health endpoint (default: 127.0.0.1)')
    .option('--no-health', 'serve no health endpoint')
    .option('--drain-deadline <duration>', 'how long a shutdown waits for running handlers', parseDurationMs)
    .option('--pretty', 'log readable lines instead of JSON, including successes')
    .addOption(
      new Option('--client <name>', 'the Pulsar client; "official" needs the package pulsar-client')
        .choices(['built-in', 'official'])
        .default('built-in'),
    )
    .addOption(new Option('--dev-dashboard [port]').argParser(parsePort).hideHelp())
    .addOption(new Option('--dev-rehearsal').hideHelp())
    .action((modules: string[], options: RunOptions) => run(cli, modules, options));
}

/** An empty value is rejected, because an unset variable must not start a worker that runs nothing. */
function parseOnly(text: string, previous: readonly string[] = []): readonly string[] {
  if (text === 'none') return previous;
  const names = text.split(',').map((name) => name.trim());
  if (names.includes('')) throw new InvalidArgumentError('Pass names separated by commas, or "none".');
  return [...previous, ...names];
}

async function run(cli: Cli, modules: readonly string[], options: RunOptions): Promise<void> {
  const signals = new StartupSignals(cli);
  const logFailure = whenLogFails(cli);
  const runtime = await signals.unlessInterrupted(startWorker(cli, modules, options, signals));
  if (options.devRehearsal === true) void cli.host.parent?.send(SPARE_MESSAGES.hasStarted);
  // A worker must not run without a log, and only a restart gives it a new one.
  const logError = await Promise.race([runtime.closed, logFailure]);
  const { complete } = await runtime.drain();
  await runtime.closed;
  if (logError !== undefined) {
    throw new CliError(`the worker shut down because its log cannot be written: ${logError.message}`);
  }
  if (!complete) throw new CliError('the shutdown interrupted running work; the broker redelivers its messages');
}

async function startWorker(
  cli: Cli,
  modules: readonly string[],
  options: RunOptions,
  signals: StartupSignals,
): Promise<Runtime> {
  const config = await cli.loadApplication(modules);
  flushTelemetryAtExit(cli, config.telemetry);
  const { handlers = [], plugins: configured = [] } = config;
  if (handlers.length === 0 && config.workflows === undefined && config.outbox === undefined) {
    throw new CliError('the config has nothing to run; add "handlers", "workflows" or "outbox"', EXIT.usage);
  }
  const { devDashboard } = options;
  const own = devDashboard === undefined ? configured : await withDevDashboard(cli, configured, devDashboard);
  const added = [drainOnSignals({}, cli.host.signals), ...healthPlugins(config, options)];
  const plugins = [...own, ...added.filter(({ name }) => !own.some((plugin) => plugin.name === name)), signals.plugin];
  const logger = options.pretty === true ? readableLogger(cli, 'debug') : (config.logger ?? jsonLogger(cli));
  const status = config.status === true ? { version: readManifest(cli.host.cwd).version || undefined } : config.status;
  const drainDeadlineMs = options.drainDeadline ?? config.drainDeadlineMs;
  const hooks = signals.wrapHooks(cli, config);
  // The rehearsal resolves workflow classes, which may need the hook.
  const onStart = async (): Promise<unknown> => {
    const result = await hooks.onStart?.();
    if (options.devRehearsal === true) await (await import('../dev/dev-rehearsal.js')).rehearseLocalRuns(cli, config);
    return result;
  };
  const only = options.only ?? config.only;
  const worker = { ...config, ...hooks, only, onStart, plugins, logger, status, drainDeadlineMs };
  const transport = await (options.client === 'official' ? cli.officialTransport() : cli.transport({}));
  const { runtime } = await assembleApplication(worker, transport, { standsBy: true }).catch((error: unknown) => {
    // A signal drained the runtime while the workflows were starting.
    const isDrained = error instanceof PulseworkError && error.code === 'ILLEGAL_STATE';
    throw isDrained ? new CliError(`stopped during startup: ${error.message}`, EXIT.interrupted) : error;
  });
  return runtime;
}

function healthPlugins({ health = {} }: PulseworkConfig, options: RunOptions): Plugin[] {
  if (!options.health || (health === false && (options.healthPort ?? options.healthHost) === undefined)) return [];
  const configured = health || {};
  const port = options.healthPort ?? configured.port;
  const settings = { ...configured, host: options.healthHost ?? configured.host, port: port ?? DEFAULT_HEALTH_PORT };
  let endpoint = healthEndpoint(settings);
  if (port !== undefined) return [endpoint];
  // Several workers on one machine must start with default options.
  const onAnyPort: Plugin = {
    name: endpoint.name,
    async onStart(runtime) {
      try {
        await endpoint.onStart?.(runtime);
      } catch (error) {
        endpoint = healthEndpoint({ ...settings, port: 0 });
        await endpoint.onStart?.(runtime);
        runtime.logger.warn('the default health port is unavailable; choose one with --health-port', {
          port: endpoint.address?.port,
          reason: toError(error).message,
        });
      }
    },
    onDrain: (...args) => endpoint.onDrain?.(...args),
    onClose: (...args) => endpoint.onClose?.(...args),
  };
  return [onAnyPort];
}
