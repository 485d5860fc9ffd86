// Starts a real Pulsar with fresh data, which a test can kill, freeze and restart. By default it stops when this
// process ends, even after a kill.
import { mkdirSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { brokerClassPath, brokerPrograms, oldBrokerClassPath } from './artifacts.js';
import { BrokerFolder, removeOrphanedBrokers } from './broker-folder.js';
import { BrokerProcess, BrokerStartError, type BrokerLaunch } from './broker-process.js';
import { brokerSettings, type BrokerPorts, type BrokerSettingsOptions, type ProxyPorts } from './broker-settings.js';
import { freePorts } from './free-ports.js';
import { PulsarAdmin } from './pulsar-admin.js';

export interface PulsarOptions extends BrokerSettingsOptions {
  /** The number of proxies that can run at once; see `faulty-proxy.ts`. @default 12 */
  readonly proxies?: number | undefined;
  /** The limit for the heap, and separately for direct memory. @default 768 */
  readonly memoryMb?: number | undefined;
}

/** Extra options for `npm run pulsar:up`. */
export interface PulsarPlacement {
  /** @default a temporary folder that is removed when the broker stops */
  readonly folder?: BrokerFolder | undefined;
  /** Whether the broker stays when this process ends. @default false */
  readonly outlives?: boolean | undefined;
}

/** Another process may take a chosen port before the broker binds it. */
const PORT_TRIES = 3;
const DEFAULT_PROXIES = 12;
/** A full test run keeps about 200 MB of topics loaded. A tight heap stalls the broker with full collections. */
const DEFAULT_MEMORY_MB = 768;

/** Starts a broker on data of its own. Takes 10 to 20 s; the first time on a machine Maven downloads 145 MB of jars. */
export async function startPulsar(options: PulsarOptions = {}, placement: PulsarPlacement = {}): Promise<RealPulsar> {
  removeOrphanedBrokers();
  const classPath = await (options.version === '3.3.5' ? oldBrokerClassPath() : brokerClassPath());
  const programs = await brokerPrograms();
  for (let tries = 1; ; tries += 1) {
    const folder = placement.folder ?? BrokerFolder.create();
    const ports = await choosePorts(options.proxies ?? DEFAULT_PROXIES);
    const launch: BrokerLaunch = {
      folder,
      classPath,
      programs,
      main: [
        'OwnedBroker',
        ...['--config', folder.settingsFile],
        ...['--bookkeeper-dir', folder.bookieFolder, '--metadata-dir', folder.metadataFolder],
        ...['--advertised-address', '127.0.0.1', '--no-functions-worker', '--no-stream-storage'],
      ],
      adminUrl: `http://127.0.0.1:${ports.web}`,
      memoryMb: options.memoryMb ?? DEFAULT_MEMORY_MB,
      outlives: placement.outlives ?? false,
    };
    try {
      mkdirSync(folder.path, { recursive: true });
      writeFileSync(folder.settingsFile, brokerSettings(ports, options));
      return new RealPulsar(launch, ports, options, await startGuarded(launch));
    } catch (error) {
      folder.removeWithBroker();
      if (tries === PORT_TRIES || !(error instanceof BrokerStartError && error.portTaken)) throw error;
    }
  }
}

export class RealPulsar {
  readonly serviceUrl: string;
  readonly adminUrl: string;
  readonly proxies: readonly ProxyPorts[];
  readonly admin: PulsarAdmin;
  readonly #launch: BrokerLaunch;
  readonly #settingsOfRestarts: (transactions: boolean) => string;
  #process: BrokerProcess;

  constructor(launch: BrokerLaunch, ports: BrokerPorts, options: BrokerSettingsOptions, process: BrokerProcess) {
    this.#launch = launch;
    this.#settingsOfRestarts = (transactions) => brokerSettings(ports, { ...options, transactions });
    this.#process = process;
    this.serviceUrl = `pulsar://127.0.0.1:${ports.broker}`;
    this.adminUrl = `http://127.0.0.1:${ports.web}`;
    this.proxies = ports.proxies;
    this.admin = new PulsarAdmin(this.adminUrl);
  }

  get pid(): number {
    return this.#process.pid;
  }

  /** Where its data and log are. */
  get folder(): string {
    return this.#launch.folder.path;
  }

  /** Sends SIGKILL, so clients get no notice. The data is kept. */
  async kill(): Promise<void> {
    await this.#process.kill();
  }

  /** Shuts down gracefully, which takes 7 to 10 s. The data is kept. */
  async terminate(): Promise<void> {
    await this.#process.terminate();
  }

  /**
   * Restarts the broker with the same data and ports. Kills it first if it is running.
   * @param options.transactions off by default, even if they were on before, because with existing data they stall a
   * namespace for 30 s.
   */
  async restart({ transactions = false }: { readonly transactions?: boolean } = {}): Promise<void> {
    await this.#process.kill();
    writeFileSync(this.#launch.folder.settingsFile, this.#settingsOfRestarts(transactions));
    this.#process = await startGuarded(this.#launch);
  }

  /** SIGSTOP: connections stay open and nothing answers. */
  freeze(): void {
    this.#process.signal('SIGSTOP');
  }

  thaw(): void {
    this.#process.signal('SIGCONT');
  }

  /** Resolves once the broker has resumed. */
  async freezeFor(durationMs: number): Promise<void> {
    this.freeze();
    try {
      await sleep(durationMs);
    } finally {
      this.thaw();
    }
  }

  logTail(): string {
    return this.#launch.folder.logTail();
  }

  /** Ends the broker and removes its data. */
  async stop(): Promise<void> {
    await this.#process.kill();
    this.#launch.folder.removeWithBroker();
  }
}

/** Starts the broker. Unless `outlives` is set, it is killed and its folder removed when this process ends. */
export async function startGuarded(launch: BrokerLaunch): Promise<BrokerProcess> {
  if (!launch.outlives) guard(launch.folder);
  return BrokerProcess.start(launch);
}

const guarded = new Set<BrokerFolder>();

/** These hooks cannot run after SIGKILL. The broker then exits by itself, and the next run removes its folder. */
function guard(folder: BrokerFolder): void {
  const first = guarded.size === 0;
  guarded.add(folder);
  if (!first) return;
  const removeAll = (): void => guarded.forEach((each) => each.removeWithBroker());
  process.once('exit', removeAll);
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.once(signal, () => {
      removeAll();
      // If there is no other listener, raises the signal again to get its default effect.
      if (process.listenerCount(signal) === 0) process.kill(process.pid, signal);
    });
  }
}

async function choosePorts(proxies: number): Promise<BrokerPorts> {
  const [broker, web, ...rest] = await freePorts(2 + 2 * proxies);
  return {
    broker: broker!,
    web: web!,
    proxies: Array.from({ length: proxies }, (_, index) => ({ proxy: rest[2 * index]!, behind: rest[2 * index + 1]! })),
  };
}
