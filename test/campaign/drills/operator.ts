// Runs the guide's commands and the workers against a cluster.
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { PulseworkConfig } from 'pulsework/operations';
import { runCli } from '../../support/fixtures/run-cli.js';
import { ROOT } from '../../support/repository-root.js';
import { installAdminTool } from '../../support/servers/real-pulsar/admin-tool/admin-tool.js';
import type { Cluster } from './cluster.js';
import { until } from './until.js';

export interface Shop {
  /** The workers' config, which reads `settings` from `SHOP_SETTINGS`. */
  readonly configFile: URL;
  readonly settings: object;
  /** Opens the config for one command, such as `doctor`. */
  open(command: string | undefined): { readonly config: PulseworkConfig; readonly pool: { end(): Promise<void> } };
}

const WORKERS = 2;

const addressesOf = ({ broker }: Cluster) => ({ PULSAR_URL: broker.serviceUrl, PULSAR_ADMIN_URL: broker.adminUrl });

export class Operator {
  /** The warnings and errors of the workers, by message. */
  readonly #lastLineByMessage: Map<string, string> = new Map();
  readonly #shop: Shop;
  #workers: ChildProcess[] = [];

  constructor(shop: Shop) {
    this.#shop = shop;
  }

  /** Adds what the workers logged, if there is a problem to explain. */
  withLogs(problems: readonly string[]): string[] {
    const logged = [...this.#lastLineByMessage.values()].map((line) => `a worker logged ${line.slice(0, 500)}`);
    return problems.length === 0 ? [] : [...problems, ...logged];
  }

  /** Runs the shell commands of a guide. @throws if one fails */
  async follow(commands: readonly string[], cluster: Cluster): Promise<void> {
    for (const line of commands) {
      if (!line.startsWith('npx pulsework ')) await runPulsarAdmin(line, cluster);
      else await this.require(line.split(' ').slice(2), cluster);
    }
  }

  async require(args: readonly string[], cluster: Cluster): Promise<void> {
    const { code, text } = await this.run(args, cluster);
    if (code !== 0) throw new Error(`"pulsework ${args.join(' ')}" failed in ${cluster.name}:\n${text}`);
  }

  async run(args: readonly string[], cluster: Cluster): Promise<{ readonly code: number; readonly text: string }> {
    const { config, pool } = this.#shop.open(args[0]);
    const { code, stdout, stderr } = await runCli(args, { config, env: addressesOf(cluster) });
    await pool.end();
    return { code, text: stdout + stderr };
  }

  async startWorkers(cluster: Cluster): Promise<void> {
    const { configFile, settings } = this.#shop;
    const shop = { PULSEWORK_CONFIG: fileURLToPath(configFile), SHOP_SETTINGS: JSON.stringify(settings) };
    const env = { ...process.env, ...addressesOf(cluster), ...shop };
    let started = 0;
    this.#workers = Array.from({ length: WORKERS }, () => {
      const worker = spawn(process.execPath, ['--import', 'tsx', 'src/tools/cli/bin.ts', 'run', '--no-health'], {
        cwd: ROOT,
        env,
      });
      for (const input of [worker.stdout, worker.stderr]) {
        createInterface({ input }).on('line', (line) => {
          if (line.includes('"runtime started"')) started += 1;
          if (!line.includes('"level":"info"')) {
            this.#lastLineByMessage.set(/"(?:msg|message)":"(.*?)"/.exec(line)?.[1] ?? 'other', line);
          }
        });
      }
      return worker;
    });
    await until(`the start of the workers in ${cluster.name}`, () => started === WORKERS);
  }

  async stopWorkers(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    const running = this.#workers.filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null);
    const exits = running.map((worker) => once(worker, 'exit'));
    for (const worker of running) worker.kill(signal);
    await Promise.all(exits);
  }
}

async function runPulsarAdmin(line: string, cluster: Cluster): Promise<void> {
  const [program, ...args] = line.split(' ');
  if (program !== 'pulsar-admin') throw new Error(`the campaign cannot run this command of the guide: ${line}`);
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-admin-tool-'));
  try {
    await installAdminTool(folder);
    await promisify(execFile)(join(folder, program), args, { env: { ...process.env, ...addressesOf(cluster) } });
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}
