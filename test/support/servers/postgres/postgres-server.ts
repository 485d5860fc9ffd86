// Starts a real PostgreSQL on loopback, with fresh data in a temporary folder. It stops when this process ends, even
// after a kill.
import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { chownSync, existsSync, mkdtempSync, readdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePorts } from '../real-pulsar/free-ports.js';

/** Debian installs each version here, outside PATH. */
const DEBIAN = '/usr/lib/postgresql';
/** Users to run the server as, because PostgreSQL refuses to run as root. Debian's package creates the first. */
const UNPRIVILEGED = ['postgres', 'nobody'];
/** A start takes 2 s on a busy machine. */
const START_LIMIT_S = 60;
/** Another process may take the chosen port before the server binds it. */
const PORT_TRIES = 3;
const LOG_TAIL = 3_000;

/** Test data need not survive a power failure, so nothing is flushed to disk. */
const SETTINGS = {
  listen_addresses: '127.0.0.1',
  unix_socket_directories: '',
  fsync: 'off',
  full_page_writes: 'off',
  shared_buffers: '32MB',
  max_connections: 300,
};

/**
 * A shell script that runs the server until standard input closes, which happens when this process ends. Its arguments
 * are the folder, the port and the settings. The PostgreSQL binaries must be on PATH.
 */
const PROGRAM = `
  folder=$1 port=$2 settings=$3
  trap 'pg_ctl stop -D "$folder/data" -m immediate -s; cd /; rm -rf "$folder"' EXIT
  failed() { tail -c ${LOG_TAIL} "$folder/log"; exit 1; }
  initdb -D "$folder/data" -U postgres --pwfile="$folder/password" -A scram-sha-256 -E UTF8 --locale=C \\
    --no-sync --no-instructions > "$folder/log" 2>&1 || failed
  start() {
    pg_ctl start -D "$folder/data" -w -t ${START_LIMIT_S} -l "$folder/log" -o "-p $port $settings" > /dev/null || failed
  }
  crash() { pg_ctl stop -D "$folder/data" -m immediate -s || failed; }
  follow() {
    crash
    rm -rf "$folder/data"
    pg_basebackup -D "$folder/data" -d "$1" -R -c fast --no-sync --no-manifest >> "$folder/log" 2>&1 || failed
    start
  }
  promote() {
    port=$1
    start
    pg_ctl promote -D "$folder/data" -w -s || failed
  }
  start
  echo ready
  while read -r command; do $command; echo ready; done
`;

interface User {
  readonly uid: number;
  readonly gid: number;
}

/** Returns why this machine cannot start PostgreSQL, or undefined if it can. */
export function postgresMissing(): string | undefined {
  return binaries() === undefined
    ? 'initdb was not found; install the Debian package "postgresql" or set POSTGRES_URL'
    : undefined;
}

/** A value for PATH that finds the programs of PostgreSQL. */
export function pathWithPostgres(bin = binaries()): string {
  return [bin, process.env['PATH']].filter(Boolean).join(':');
}

export class PostgresServer {
  /** Includes the superuser's password. */
  readonly url: string;
  readonly #child: ChildProcess;

  private constructor(url: string, child: ChildProcess) {
    this.url = url;
    this.#child = child;
  }

  /**
   * @param more overrides the default test settings
   * @param bin the folder of another version's `initdb` and `pg_ctl`
   */
  static async start(more: Readonly<Record<string, string>> = {}, bin?: string): Promise<PostgresServer> {
    for (let tries = 1; ; tries++) {
      const [port = 0] = await freePorts(1);
      try {
        return await PostgresServer.#startOn(port, more, bin);
      } catch (error) {
        if (tries === PORT_TRIES || !/Address already in use/.test(String(error))) throw error;
      }
    }
  }

  static async #startOn(port: number, more: Readonly<Record<string, string>>, bin?: string): Promise<PostgresServer> {
    const user = unprivileged();
    // The unprivileged user may have no access to root's temporary folder.
    const folder = mkdtempSync(join(user === undefined ? tmpdir() : '/tmp', 'pulsework-postgres-'));
    const password = randomBytes(12).toString('hex');
    writeFileSync(join(folder, 'password'), password, { mode: 0o644 });
    if (user !== undefined) chownSync(folder, user.uid, user.gid);
    const settings = Object.entries({ ...SETTINGS, ...more }).map(([name, value]) => `-c ${name}='${value}'`);
    const child = spawn('sh', ['-c', PROGRAM, 'sh', folder, String(port), settings.join(' ')], {
      ...user,
      cwd: folder,
      env: { PATH: pathWithPostgres(bin), LC_ALL: 'C' },
      // In its own process group, the server does not receive Ctrl-C. It stops when the test run exits.
      detached: true,
      stdio: ['pipe', 'pipe', 'ignore'],
    });
    const said = await Promise.race([once(child.stdout, 'data'), once(child, 'exit')]);
    if (String(said[0]) !== 'ready\n') {
      throw new Error(`PostgreSQL did not start; its log ended with:\n${String(said[0])}`);
    }
    // Neither process nor pipes keep the test run from ending.
    child.unref();
    (child.stdin as { unref?: () => void } | null)?.unref?.();
    (child.stdout as { unref?: () => void } | null)?.unref?.();
    return new PostgresServer(`postgres://postgres:${password}@127.0.0.1:${port}/postgres`, child);
  }

  async stop(): Promise<void> {
    this.#child.ref();
    const exited = once(this.#child, 'exit');
    this.#child.stdin?.end();
    await exited;
  }

  /** Stops the server without a checkpoint, and keeps its data. */
  crash(): Promise<void> {
    return this.#command('crash');
  }

  /** Starts a crashed server on the same port. */
  recover(): Promise<void> {
    return this.#command('start');
  }

  /** Replaces the data with a copy of `primary`, and replicates from it. From then on, log in as on `primary`. */
  follow(primary: Pick<PostgresServer, 'url'>): Promise<void> {
    return this.#command('follow', primary.url);
  }

  /** Starts a crashed standby at the address of its crashed primary, and promotes it. */
  takeOver(primary: PostgresServer): Promise<void> {
    return this.#command('promote', new URL(primary.url).port);
  }

  async #command(name: 'crash' | 'start' | 'follow' | 'promote', argument = ''): Promise<void> {
    const answered = new Promise<Buffer>((resolve) => this.#child.stdout?.once('data', resolve));
    this.#child.stdin?.write(`${name} ${argument}\n`);
    const answer = String(await answered);
    if (answer !== 'ready\n') throw new Error(`PostgreSQL did not ${name}; its log ended with:\n${answer}`);
  }
}

/** Returns POSTGRES_BIN or the folder of the newest `initdb` and `pg_ctl`, or an empty string if they are only on PATH. */
function binaries(): string | undefined {
  if (process.env['POSTGRES_BIN']) return process.env['POSTGRES_BIN'];
  const versions = existsSync(DEBIAN) ? readdirSync(DEBIAN).sort((a, b) => Number(b) - Number(a)) : [];
  const found = versions.map((version) => join(DEBIAN, version, 'bin')).find((bin) => existsSync(join(bin, 'initdb')));
  if (found !== undefined) return found;
  return spawnSync('initdb', ['--version'], { stdio: 'ignore' }).status === 0 ? '' : undefined;
}

/** Returns the user to run a server as, or undefined if this process is not root. */
export function unprivileged(): User | undefined {
  if (process.getuid?.() !== 0) return undefined;
  for (const name of UNPRIVILEGED) {
    const ids = ['-u', '-g'].map((which) => spawnSync('id', [which, name], { encoding: 'utf8' }));
    if (ids.some(({ status }) => status !== 0)) continue;
    const [uid = 0, gid = 0] = ids.map(({ stdout }) => Number(stdout));
    return { uid, gid };
  }
  throw new Error(`PostgreSQL does not run as root, and this machine knows none of ${UNPRIVILEGED.join(', ')}`);
}
