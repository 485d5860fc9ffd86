// One Java process of a test Pulsar: a standalone broker or a cluster node. Starts it, waits until it is ready and stops it.
import { spawn, type ChildProcess } from 'node:child_process';
import { closeSync, mkdirSync, openSync, readFileSync, statSync } from 'node:fs';
import { delimiter } from 'node:path';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { BrokerFolder } from './broker-folder.js';

export interface BrokerLaunch {
  readonly folder: BrokerFolder;
  readonly classPath: string;
  /** The compiled programs of `java/`. */
  readonly programs: string;
  /** The main class and its arguments. */
  readonly main: readonly string[];
  /** If set, the process is ready only once its health check passes. */
  readonly adminUrl?: string | undefined;
  /** The limit for the heap, and separately for direct memory. */
  readonly memoryMb: number;
  /** Whether the broker stays when this process ends. */
  readonly outlives: boolean;
}

/** A restart can take minutes on an overloaded machine. */
export const START_LIMIT_MS = 400_000;
/** A graceful shutdown takes up to 10 s on a busy machine. */
const END_LIMIT_MS = 30_000;
const PROBE_LIMIT_MS = 5_000;
const PROBE_EVERY_MS = 250;

const READY_LINE = /(messaging|storage|proxy) service is ready/i;
const LOG_SETTINGS = fileURLToPath(new URL('log4j2-broker.xml', import.meta.url));

/** A start that failed. `portTaken` says that another try with other ports may work. */
export class BrokerStartError extends Error {
  readonly portTaken: boolean;

  constructor(what: string, folder: BrokerFolder) {
    const tail = folder.logTail();
    super(`${what}; its log ended with:\n${tail}`);
    this.name = 'BrokerStartError';
    this.portTaken = /Address already in use|BindException/.test(tail);
  }
}

export class BrokerProcess {
  readonly #child: ChildProcess;
  readonly #folder: BrokerFolder;

  private constructor(child: ChildProcess, folder: BrokerFolder) {
    this.#child = child;
    this.#folder = folder;
  }

  /** Resolves once the broker is ready. If it exits first, rejects with the end of its log. */
  static async start(launch: BrokerLaunch): Promise<BrokerProcess> {
    const { folder } = launch;
    mkdirSync(folder.path, { recursive: true });
    const log = openSync(folder.logFile, 'a');
    const logBefore = statSync(folder.logFile).size;
    const child = spawn('java', javaArguments(launch), {
      // In its own process group, the broker does not receive Ctrl-C. The test run stops it.
      detached: true,
      cwd: folder.path,
      stdio: [launch.outlives ? 'ignore' : 'pipe', log, log],
    });
    closeSync(log);
    const started = await Promise.race([once(child, 'spawn'), once(child, 'error')]);
    if (started[0] instanceof Error) throw started[0];
    folder.rememberPid(child.pid!);

    const broker = new BrokerProcess(child, folder);
    try {
      await broker.#ready(launch.adminUrl, logBefore);
    } catch (error) {
      await broker.kill();
      throw error;
    }
    // Neither process nor pipe keeps the test run from ending.
    child.unref();
    (child.stdin as { unref?: () => void } | null)?.unref?.();
    return broker;
  }

  get pid(): number {
    return this.#child.pid!;
  }

  get hasEnded(): boolean {
    return this.#child.exitCode !== null || this.#child.signalCode !== null;
  }

  signal(name: NodeJS.Signals): void {
    if (!this.hasEnded) this.#child.kill(name);
  }

  /** Sends SIGKILL, which also ends a frozen process. */
  async kill(): Promise<void> {
    await this.#end('SIGKILL');
  }

  /** Shuts down gracefully: the broker closes its topics and notifies its clients. */
  async terminate(): Promise<void> {
    await this.#end('SIGTERM');
  }

  async #end(signal: NodeJS.Signals): Promise<void> {
    if (this.hasEnded) return;
    this.#child.ref();
    const ended = once(this.#child, 'exit');
    this.#child.kill(signal);
    const inTime = await Promise.race([ended.then(() => true), sleep(END_LIMIT_MS, false, { ref: false })]);
    if (inTime) return;
    this.#child.kill('SIGKILL');
    await ended;
  }

  async #ready(adminUrl: string | undefined, logBefore: number): Promise<void> {
    const giveUpAt = Date.now() + START_LIMIT_MS;
    while (Date.now() < giveUpAt) {
      if (this.hasEnded) throw new BrokerStartError(`the broker ended (${this.#howItEnded()})`, this.#folder);
      // Checks the log first, because another broker on this port could answer the health check.
      if (READY_LINE.test(this.#logSince(logBefore)) && (adminUrl === undefined || (await isHealthy(adminUrl)))) return;
      await sleep(PROBE_EVERY_MS);
    }
    throw new BrokerStartError(`the broker was not ready within ${START_LIMIT_MS} ms`, this.#folder);
  }

  #logSince(offset: number): string {
    return readFileSync(this.#folder.logFile).subarray(offset).toString('latin1');
  }

  #howItEnded(): string {
    return this.#child.signalCode ?? `exit code ${this.#child.exitCode}`;
  }
}

/** Whether the broker at this URL passes its health check. */
export async function isHealthy(adminUrl: string): Promise<boolean> {
  try {
    const answer = await fetch(`${adminUrl}/admin/v2/brokers/health`, { signal: AbortSignal.timeout(PROBE_LIMIT_MS) });
    await answer.arrayBuffer();
    return answer.status === 200;
  } catch {
    return false; // The broker is not listening yet.
  }
}

function javaArguments(launch: BrokerLaunch): readonly string[] {
  const { folder, classPath, programs, main, memoryMb, outlives } = launch;
  return [
    '-XX:+UseSerialGC',
    '-XX:TieredStopAtLevel=1',
    `-Xmx${memoryMb}m`,
    `-XX:MaxDirectMemorySize=${memoryMb}m`,
    `-Dlog4j.configurationFile=${LOG_SETTINGS}`,
    `-Djava.io.tmpdir=${folder.path}`,
    `-Dpulsework.folder=${folder.path}`,
    `-Dpulsework.outlives=${outlives}`,
    ...['-cp', [programs, classPath].join(delimiter), ...main],
  ];
}
