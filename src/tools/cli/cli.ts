// The context of one invocation: common options, the application, the connection, prompts and cleanup. Large
// modules are imported where they are used, so that a command pays only for what it needs.
import { createInterface } from 'node:readline';
import type { Command } from 'commander';
import { toError } from '../../core/base/errors.js';
import { seconds, withoutUndefined } from '../../core/base/options.js';
import { DEFAULT_NAMESPACE } from '../../core/message/topic-name.js';
import type { PulseworkConfig } from '../operations/config.js';
import { STOP_SIGNALS } from '../../ports/process-signals.js';
import type { Transport } from '../../ports/transport.js';
import { systemClock } from '../../system/system-clock.js';
import type { WireOptions } from '../../pulsar/client/network/wire-options.js';
import type { WireTransport } from '../../pulsar/client/wire-transport.js';
import { DEV_VARIABLE, isDevBroker, readRunningDevBrokerUrl } from './dev/dev-address.js';
import { CliError, EXIT, EXIT_CODES_HELP, type ExitCode } from './exit-codes.js';
import type { ProcessHost } from './host.js';
import { findConfig, loadConfig, loadHandlers } from './load-config.js';
import { Output } from './output.js';
import { targetUseOf } from './target-uses.js';

export interface CommandSpec {
  readonly description: string;
  /** Complete command lines for `--help`. */
  readonly examples: readonly string[];
  /** Adds `--config` and `--namespace`. @default true */
  readonly hasConfigOption?: boolean;
  /** Adds `--url`. @default true */
  readonly connectsToBroker?: boolean;
  /** Adds `--json`. @default true */
  readonly hasJsonOption?: boolean;
  /** Adds `--yes`, which `confirm` reads. @default false */
  readonly destructive?: boolean;
}

interface CommonOptions {
  readonly config?: string;
  readonly namespace?: string;
  readonly url?: string;
  readonly json?: boolean;
  readonly yes?: boolean;
  readonly print?: boolean;
}

/** Launchers such as npx forward a Ctrl-C that this process has already received. */
const DUPLICATE_SIGNAL_WINDOW_MS = 500;

export class Cli {
  readonly host: ProcessHost;
  readonly out: Output;
  /** Set this to report a failure after printing a result. Otherwise throw a `CliError`. */
  exitCode: ExitCode = EXIT.ok;
  readonly #cleanups: (() => unknown)[] = [];
  #options: CommonOptions = {};
  #config: Promise<PulseworkConfig> | undefined;
  /** The namespace that would apply without `--namespace`. Set when the config has loaded. */
  #configuredNamespace: string | undefined;
  #interruptController: AbortController | undefined;

  constructor(host: ProcessHost) {
    this.host = host;
    this.out = new Output(host);
  }

  /** Adds a command with the common options and help text. */
  addCommand(parent: Command, nameAndArguments: string, spec: CommandSpec): Command {
    const command = parent.command(nameAndArguments).description(spec.description);
    if (spec.hasConfigOption !== false) {
      command.option('-c, --config <file>', 'the config file (default: pulsework.config.ts or .js)');
      command.option('--namespace <tenant/namespace>', 'the namespace of short topic names');
    }
    if (spec.connectsToBroker !== false) {
      command.option('--url <url>', 'the broker (default: PULSAR_URL, or a running "dev")');
    }
    if (spec.hasJsonOption !== false) command.option('--json', 'print JSON, one value per line');
    if (spec.destructive === true) command.option('-y, --yes', 'do not ask for confirmation');
    return command
      .addHelpText('after', `\nExamples:\n  ${spec.examples.join('\n  ')}\n\n${EXIT_CODES_HELP}`)
      .hook('preAction', async () => {
        this.#options = command.opts();
        await this.#refuseForeignNamespace(command);
        await this.#printTarget(command, spec);
      });
  }

  /** `--namespace` selects only topics, so the command would change the stores of one tenant in the name of another. */
  async #refuseForeignNamespace(command: Command): Promise<void> {
    const { namespace } = this.#options;
    if (namespace === undefined || findConfig(this.host, this.#options.config) === undefined) return;
    // The command itself reports a config that does not load.
    const config = await this.config().catch(() => undefined);
    const configured = this.#configuredNamespace ?? DEFAULT_NAMESPACE;
    if (config === undefined || namespace === configured) return;
    const { mayChangeStore } = await import('./target.js');
    if (!mayChangeStore(command, config)) return;
    throw new CliError(
      `the stores of this config belong to ${configured}, and --namespace selects only topics; use a config whose "namespace" is ${namespace}`,
      EXIT.usage,
    );
  }

  /** A container's terminal merges both streams, so `--json` and `--print` get no further output. */
  async #printTarget(command: Command, { connectsToBroker = true }: CommandSpec): Promise<void> {
    const use = targetUseOf(command);
    if (use === undefined || this.host.stderr.isTTY !== true || this.isJsonOutput || this.#options.print) return;
    const modules = command.registeredArguments[0]?.name() === 'modules' ? command.args : [];
    // The command itself reports a config that does not load.
    const config = await (modules.length > 0 ? this.loadApplication(modules) : this.config()).catch(() => undefined);
    if (config === undefined) return;
    const { describeTarget } = await import('./target.js');
    const lines = describeTarget(config, use, {
      brokerUrl: connectsToBroker ? this.brokerUrl : undefined,
      configuredNamespace: this.#configuredNamespace,
    });
    for (const line of lines) this.out.printToStderr(line);
  }

  get isJsonOutput(): boolean {
    return this.#options.json === true;
  }

  /** Prints `value` with `--json`, and calls `readable` otherwise. */
  printResult(value: unknown, readable: () => void): void {
    if (this.isJsonOutput) this.out.printJson(value);
    else readable();
  }

  /** Aborts on the first SIGINT or SIGTERM. A second signal, or any signal before this is read, ends the process. */
  get interruptSignal(): AbortSignal {
    if (this.#interruptController !== undefined) return this.#interruptController.signal;
    const interruption = (this.#interruptController = new AbortController());
    const stopListening = (): void => listeners.forEach((remove) => remove());
    const listeners = STOP_SIGNALS.map((name) =>
      this.host.signals.on(name, () => {
        const timer = systemClock.setTimer(DUPLICATE_SIGNAL_WINDOW_MS, stopListening);
        this.addCleanup(() => timer.cancel());
        interruption.abort(new CliError('interrupted', EXIT.interrupted));
      }),
    );
    this.addCleanup(stopListening);
    return interruption.signal;
  }

  /** The config with `--namespace` applied. It is empty if there is no config file. */
  config(): Promise<PulseworkConfig> {
    return (this.#config ??= this.#loadConfig());
  }

  /** Like `config`, for commands that need application code. The handlers of `modules` replace the configured ones. */
  async loadApplication(modules: readonly string[] = []): Promise<PulseworkConfig> {
    if (modules.length > 0) return { ...(await this.config()), handlers: await loadHandlers(this.host, modules) };
    if (findConfig(this.host, this.#options.config) !== undefined) return this.config();
    throw new CliError(
      'found no pulsework.config.ts in this folder; pass --config, or run "pulsework init"',
      EXIT.usage,
    );
  }

  /** Runs the config's `onStart` now and its `onStop` after all other cleanup. For commands that may run handlers. */
  async runLifecycleHooks(): Promise<void> {
    const { runStartHook } = await import('../operations/start-application.js');
    this.#cleanups.push(await runStartHook(await this.config()));
  }

  /** The `workflows` section of the config. Its store is not opened. */
  async loadWorkflowsConfig(): Promise<NonNullable<PulseworkConfig['workflows']>> {
    const { workflows } = await this.loadApplication();
    if (workflows !== undefined) return workflows;
    throw new CliError('the config has no workflows; add "workflows: { store, definitions }"', EXIT.usage);
  }

  /** The full name of a topic that the user typed. A full name is not mapped by the `topics` option. */
  async resolveTopicName(name: string): Promise<string> {
    const { resolveFullTopicName } = await import('../operations/config.js');
    return resolveFullTopicName(name.includes('://') ? {} : await this.config(), name);
  }

  /** The broker's address, or undefined if none is configured. */
  get brokerUrl(): string | undefined {
    return this.#options.url ?? (this.host.env['PULSAR_URL']?.trim() || readRunningDevBrokerUrl(this.host.cwd));
  }

  /**
   * Creates a transport that is closed when the command ends.
   * @param defaults client options that the config can override.
   */
  async transport(defaults: Partial<WireOptions> = { operationTimeoutMs: seconds(10) }): Promise<WireTransport> {
    const options = await this.#connectionOptions(defaults);
    const { wire } = await import('../../pulsar/client/wire-transport.js');
    return this.#closedAtEnd(wire(options));
  }

  /** Like `transport`, on Apache's client. */
  async officialTransport(): Promise<Transport> {
    const options = await this.#connectionOptions({});
    const { createOfficialTransport } = await import('./official-transport.js');
    return this.#closedAtEnd(await createOfficialTransport(options));
  }

  #closedAtEnd<T extends Transport>(transport: T): T {
    this.addCleanup(() => transport.close());
    return transport;
  }

  /** Combines the command line, the config and the environment. */
  async #connectionOptions(defaults: Partial<WireOptions>): Promise<WireOptions> {
    const { connection = {} } = await this.config();
    const { brokerUrl: serviceUrl } = this;
    if (serviceUrl === undefined) {
      throw new CliError(
        'no broker address; set PULSAR_URL, pass --url, or start "pulsework dev" in this folder',
        EXIT.usage,
      );
    }
    const devUrl = readRunningDevBrokerUrl(this.host.cwd);
    const isDev = isDevBroker(this.host.cwd, serviceUrl);
    if (devUrl !== undefined && !isDev && this.#options.url === undefined) {
      this.out.printToStderr(`Using PULSAR_URL (${serviceUrl}). To use "pulsework dev" instead, pass --url ${devUrl}`);
    }
    const options = { ...defaults, ...withoutUndefined(connection), serviceUrl };
    const { wireOptionsFromEnv } = await import('../../pulsar/client/wire-from-env.js');
    // The credentials and the admin address of a cluster do not apply to the development broker.
    return isDev
      ? wireOptionsFromEnv({ ...options, authentication: undefined, tls: undefined, adminUrl: undefined }, {})
      : wireOptionsFromEnv(options, this.host.env);
  }

  /** Whether a person can see and answer an optional question. */
  get isInteractive(): boolean {
    const { stdin, stderr } = this.host;
    return stdin.isTTY === true && stderr.isTTY === true && this.#options.yes !== true && !this.isJsonOutput;
  }

  /** Returns if the user agrees or passed `--yes`. @param notes the lines before the question @throws CliError otherwise */
  async confirm(question: string, notes: readonly string[] = []): Promise<void> {
    if (this.#options.yes === true) return;
    const { stdin, stderr } = this.host;
    for (const line of [...notes, question]) this.out.printToStderr(line);
    if (stdin.isTTY !== true) throw new CliError('cannot ask without a terminal; pass --yes to confirm', EXIT.usage);
    stderr.write('[y/N] ');
    const signal = this.#interruptController?.signal;
    const lines = createInterface({ input: stdin, signal });
    const answer = await lines[Symbol.asyncIterator]().next();
    lines.close();
    signal?.throwIfAborted();
    if (!/^y(es)?$/i.test(String(answer.value).trim())) throw new CliError('cancelled; nothing was changed');
  }

  /** Runs `cleanup` when the command ends, in reverse order of registration. */
  addCleanup(cleanup: () => unknown): void {
    this.#cleanups.unshift(cleanup);
  }

  async close(): Promise<void> {
    this.out.clearProgress();
    for (const cleanup of this.#cleanups.splice(0)) {
      try {
        await cleanup();
      } catch (error) {
        this.out.printToStderr(`warning: cleanup failed: ${toError(error).message}`);
      }
    }
  }

  async #loadConfig(): Promise<PulseworkConfig> {
    const file = findConfig(this.host, this.#options.config);
    if (isDevBroker(this.host.cwd, this.brokerUrl)) this.host.setVariable?.(DEV_VARIABLE, '1');
    const config = file === undefined ? {} : await loadConfig(this.host, file);
    this.#configuredNamespace = this.host.env['PULSEWORK_NAMESPACE'] || config.namespace;
    const namespace = this.#options.namespace ?? this.#configuredNamespace;
    const { defineConfig } = await import('../operations/config.js');
    return defineConfig({ ...config, namespace });
  }
}
