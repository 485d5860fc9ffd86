// One drill's project, servers, workers and ledger, and the operator's terminal.
import assert from 'node:assert/strict';
import { consoleLogger, Runtime, topic } from 'pulsework';
import { wire } from 'pulsework/wire';
import { pathWithPostgres } from '../../support/servers/postgres/postgres-server.js';
import { until } from '../drills/until.js';
import { HealthyWork, type HealthyPlan } from './healthy-work.js';
import type { Ledger } from './ledger.js';
import { commandsOf, sectionOf, type Block, type Section } from './page.js';
import { TOOLS, writeSamples } from './projects.js';
import { query, type DrillServers } from './servers.js';
import { pasteCommands, runCommand, type CommandResult, type Shell } from './shell.js';
import { Worker } from './worker.js';

export interface PasteOptions {
  /** The variables that the page tells the operator to set. */
  readonly variables?: Readonly<Record<string, string>>;
  /** The operator's own names for the page's examples, such as `{ 'A-1': 'B-7' }`. `acme/shop` is replaced anyway. */
  readonly names?: Readonly<Record<string, string>>;
  /** Otherwise, an exit code other than 0 fails the drill. */
  readonly mayFail?: boolean;
  /** The answer to each question. @default 'y' */
  readonly answer?: 'y' | 'n';
}

export interface SiteParts {
  readonly page: string;
  readonly folder: string;
  readonly servers: DrillServers;
  readonly ledger: Ledger;
  readonly onPaste: (block: Block) => void;
  /** Registers a clean-up. They run in reverse order. */
  readonly atEnd: (undo: () => unknown) => void;
}

const WAIT_LIMIT_MS = 120_000;

export class Site {
  readonly folder: string;
  readonly servers: DrillServers;
  readonly ledger: Ledger;
  readonly atEnd: SiteParts['atEnd'];
  /** The environment of workers and commands. A change applies to those that start later. */
  readonly env: NodeJS.ProcessEnv;
  /** Includes those that have ended. */
  readonly workers: Worker[] = [];
  /** The commands so far, and their output. */
  readonly transcript: string[] = [];
  readonly #parts: SiteParts;
  readonly #healthyWork: HealthyWork[] = [];
  readonly #ended = new AbortController();
  #producer: Promise<Runtime> | undefined;

  constructor(parts: SiteParts) {
    const { folder, servers, ledger, atEnd } = parts;
    this.#parts = parts;
    this.folder = folder;
    this.servers = servers;
    this.ledger = ledger;
    this.atEnd = atEnd;
    this.env = {
      PATH: `${TOOLS}:${pathWithPostgres()}`,
      HOME: folder,
      TERM: 'xterm',
      PAGER: 'cat',
      npm_config_offline: 'true',
      npm_config_update_notifier: 'false',
      PULSAR_URL: servers.serviceUrl,
      PULSAR_ADMIN_URL: servers.adminUrl,
      DATABASE_URL: servers.databaseUrl,
      SITE_NAMESPACE: servers.namespace,
      LEDGER_URL: ledger.url,
    };
    atEnd(() => this.#ended.abort());
  }

  /** @param page another guide to which the drill's page sends the reader */
  section(heading: string, page = this.#parts.page): Section {
    return sectionOf(page, heading);
  }

  /** Pastes a block of the manual into a terminal. SQL goes to `psql`. */
  async paste(block: Block, options: PasteOptions = {}): Promise<CommandResult[]> {
    const { variables, names, mayFail = false, answer = 'y' } = options;
    let { code } = block;
    for (const [example, own] of Object.entries({ ...names, 'acme/shop': this.servers.namespace })) {
      code = code.replaceAll(example, own);
    }
    const commands =
      block.language === 'sql'
        ? [`psql "$DATABASE_URL" -v ON_ERROR_STOP=1 <<'END'\n${code}\nEND`]
        : commandsOf({ code });
    const results = await pasteCommands(commands, this.#shell(variables), answer);
    this.#parts.onPaste(block);
    for (const result of results) this.#record(result, mayFail);
    return results;
  }

  /** @returns the results of the second paste */
  async pasteTwice(block: Block, options: PasteOptions = {}): Promise<CommandResult[]> {
    await this.paste(block, options);
    return this.paste(block, options);
  }

  /** Lets the service import the samples of another guide. It has those of the drill's own page. */
  addSamplesOf(page: string): Promise<void> {
    return writeSamples(this.folder, page);
  }

  /** Runs a command of the drill's own, without a terminal. @returns its standard output */
  async run(command: string, { mayFail = false } = {}): Promise<string> {
    const result = await runCommand(command, this.#shell());
    this.#record({ ...result, output: result.output + result.errors }, mayFail);
    return result.output;
  }

  /** Runs a command that prints one JSON value per line. */
  async json<Row>(command: string): Promise<Row[]> {
    const lines = (await this.run(command)).split('\n').filter(Boolean);
    return lines.map((line) => JSON.parse(line) as Row);
  }

  sql<Row extends Record<string, unknown>>(text: string): Promise<Row[]> {
    return query(this.servers.databaseUrl, text);
  }

  /** Publishes JSON, as another service does. */
  async publish(name: string, payload: unknown, options: { key?: string; properties?: Record<string, string> } = {}) {
    this.#producer ??= this.startRuntime();
    await (await this.#producer).publisher(topic(name)).publish(payload, options);
  }

  /** Publishes each id as the payload and the key of a message, in order. */
  async publishIds(name: string, ids: readonly string[]): Promise<void> {
    for (const id of ids) await this.publish(name, id, { key: id });
  }

  /** A runtime without handlers in the drill's own process. */
  async startRuntime(): Promise<Runtime> {
    const { serviceUrl, namespace } = this.servers;
    const logger = consoleLogger({ level: 'silent' });
    const transport = wire({ serviceUrl, logger });
    this.atEnd(() => transport.close());
    const runtime = await Runtime.start({ transport, namespace, logger, handlers: [] });
    this.atEnd(() => runtime.close());
    return runtime;
  }

  /** Starts a worker without waiting for it. */
  spawnWorker(args: readonly string[] = ['--no-health', '--drain-deadline', '3s']): Worker {
    const worker = new Worker(args, this.#shell());
    this.workers.push(worker);
    this.atEnd(() => worker.stop('SIGKILL'));
    return worker;
  }

  async startWorker(args?: readonly string[]): Promise<Worker> {
    const worker = this.spawnWorker(args);
    await this.until('the start of a worker', () => worker.hasLogged('runtime started') || !worker.isRunning);
    assert(worker.hasLogged('runtime started'), `a worker did not start:\n${worker.log.join('\n')}`);
    return worker;
  }

  async stopWorkers(signal?: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    await Promise.all(this.workers.map((worker) => worker.stop(signal)));
  }

  /** Replaces the workers with one of another release. Commands then use that release too. */
  async deploy(release: string): Promise<Worker> {
    await this.stopWorkers();
    this.env['RELEASE'] = release;
    return this.startWorker();
  }

  /** Every drill must call this. The work is audited when the drill ends. */
  keepBusy(plan: HealthyPlan): HealthyWork {
    const work = new HealthyWork(plan, this.ledger);
    this.#healthyWork.push(work);
    this.atEnd(() => work.stop());
    return work;
  }

  async auditHealthyWork(): Promise<void> {
    assert(this.#healthyWork.length > 0, 'no healthy work ran beside the drill');
    await Promise.all(this.#healthyWork.map((work) => work.audit()));
  }

  until(what: string, check: () => boolean | Promise<boolean>, limitMs = WAIT_LIMIT_MS): Promise<void> {
    return until(what, check, limitMs);
  }

  /** Waits until each id has had as many effects as expected, and then compares them. */
  async expectEffects(expected: Readonly<Record<string, readonly string[]>>): Promise<void> {
    const ids = Object.keys(expected);
    const hasEnough = (id: string) => this.ledger.effectsOf(id).length >= expected[id]!.length;
    // After a timeout, the assertion shows what is missing.
    await this.until('the expected effects', () => ids.every(hasEnough), 60_000).catch(() => undefined);
    assert.deepEqual(Object.fromEntries(ids.map((id) => [id, this.ledger.effectsOf(id)])), expected);
  }

  /** Reads the table of a `postgresWorkflowStore`, which is cheaper than a command. Undefined if there is no such run. */
  async statusOf(workflow: string, id: string): Promise<string | undefined> {
    const sql = 'SELECT status FROM pulsework.workflow WHERE name = $1 AND id = $2';
    const [run] = await query<{ status: string }>(this.servers.databaseUrl, sql, [workflow, id]);
    return run?.status;
  }

  untilStatus(workflow: string, id: string, status: string): Promise<void> {
    return this.until(`the status ${status} of ${id}`, async () => {
      assert.equal(await this.statusOf(workflow, id), status);
      return true;
    });
  }

  /** The unacknowledged entries of a subscription on a topic without partitions. */
  async backlog(name: string, subscription: string): Promise<number> {
    const { subscriptions } = await this.servers.admin.stats(`persistent://${this.servers.namespace}/${name}`);
    return subscriptions[subscription]!.msgBacklog;
  }

  countLetters(name: string, subscription: string): Promise<number> {
    return this.backlog(`${name}-${subscription}-DLQ`, subscription);
  }

  untilLetters(name: string, subscription: string, count: number): Promise<void> {
    return this.until(`${count} dead letters`, async () => (await this.countLetters(name, subscription)) === count);
  }

  #shell(variables: PasteOptions['variables'] = {}): Shell {
    return { folder: this.folder, env: { ...this.env, ...variables }, signal: this.#ended.signal };
  }

  #record({ command, code, output }: CommandResult, mayFail: boolean): void {
    this.transcript.push(`$ ${command}\n${output.slice(0, 2_000)}(exit code ${code})`);
    assert(mayFail || code === 0, `"${command}" exited with ${code}:\n${output}`);
  }
}
