// Starts a real Prometheus for one test. It scrapes every second, and keeps its data in a temporary folder.
import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePorts } from './real-pulsar/free-ports.js';

/** Returns why this machine cannot start Prometheus, or undefined if it can. */
export function prometheusMissing(): string | undefined {
  if (spawnSync('prometheus', ['--version'], { stdio: 'ignore' }).status === 0) return undefined;
  const missing = 'prometheus was not found; install the Debian package "prometheus"';
  // CI sets this variable, so that the test fails instead of being skipped.
  if (process.env['PULSEWORK_REQUIRE_PROMETHEUS'] === '1') {
    throw new Error(`PULSEWORK_REQUIRE_PROMETHEUS is set, but ${missing}`);
  }
  return missing;
}

export class Prometheus {
  readonly #child: ChildProcess;
  readonly #folder: string;
  readonly #url: string;

  private constructor(child: ChildProcess, folder: string, url: string) {
    this.#child = child;
    this.#folder = folder;
    this.#url = url;
  }

  /**
   * @param targets what to scrape, as `host:port`, by job
   * @param rules the text of a rule file
   */
  static async start(targets: Readonly<Record<string, readonly string[]>>, rules = ''): Promise<Prometheus> {
    const [port] = await freePorts(1);
    const folder = mkdtempSync(join(tmpdir(), 'pulsework-prometheus-'));
    const config = join(folder, 'prometheus.yml');
    const jobs = Object.entries(targets).map(([job, list]) => ({ job_name: job, static_configs: [{ targets: list }] }));
    writeFileSync(join(folder, 'rules.yml'), rules);
    writeFileSync(
      config,
      `global: { scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s }
rule_files: [rules.yml]
scrape_configs: ${JSON.stringify(jobs)}
`,
    );
    const settings = {
      'config.file': config,
      'storage.tsdb.path': join(folder, 'data'),
      'web.listen-address': `127.0.0.1:${port}`,
      'log.level': 'error',
    };
    const args = Object.entries(settings).map(([name, value]) => `--${name}=${value}`);
    const child = spawn('prometheus', args, { stdio: ['ignore', 'ignore', 'inherit'] });
    await once(child, 'spawn');
    return new Prometheus(child, folder, `http://127.0.0.1:${port}`);
  }

  /** Returns the values of an instant query, which may include NaN. The list is empty while Prometheus is starting. */
  async query(expression: string): Promise<readonly number[]> {
    const found = await this.#get('/api/v1/query', { query: expression });
    const { result = [] } = (found ?? {}) as { readonly result?: readonly { readonly value: [number, string] }[] };
    return result.map(({ value: [, value] }) => Number(value));
  }

  async labelValues(label: string, selector: string): Promise<readonly string[]> {
    const found = await this.#get(`/api/v1/label/${label}/values`, { 'match[]': selector });
    return (found ?? []) as readonly string[];
  }

  async stop(): Promise<void> {
    if (this.#child.exitCode === null && this.#child.signalCode === null) {
      // The data is discarded, so a graceful shutdown is not needed.
      this.#child.kill('SIGKILL');
      await once(this.#child, 'exit');
    }
    rmSync(this.#folder, { recursive: true, force: true });
  }

  async #get(path: string, parameters: Readonly<Record<string, string>>): Promise<unknown> {
    if (this.#child.exitCode !== null) throw new Error(`prometheus ended with ${this.#child.exitCode}`);
    const query = new URLSearchParams(parameters).toString();
    let response: Response;
    try {
      response = await fetch(`${this.#url}${path}?${query}`);
    } catch {
      return undefined; // It does not listen yet.
    }
    if (response.status === 503) return undefined; // It still reads its data.
    const answer = (await response.json()) as { readonly data?: unknown; readonly error?: string };
    if (answer.error !== undefined) throw new Error(`${parameters['query'] ?? path}: ${answer.error}`);
    return answer.data;
  }
}
