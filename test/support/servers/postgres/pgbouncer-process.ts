// A real PgBouncer, for tests and benchmarks. It stops when this process ends, at the latest.
import { spawn, spawnSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePorts } from '../real-pulsar/free-ports.js';
import { unprivileged } from './postgres-server.js';

type OnEnd = (cleanUp: () => void) => void;

const env = { PATH: `${process.env['PATH'] ?? ''}:/usr/sbin` };
const PORT_TRIES = 3;
/** Only PgBouncer keeps the error stream open, so the stream ends if it fails. */
const PROGRAM = 'pgbouncer "$1" & exec 2> /dev/null; cat > /dev/null; kill -QUIT $!; kill $!';

export function pgbouncerProblem(): string | undefined {
  if (spawnSync('pgbouncer', ['--version'], { env }).status === 0) return undefined;
  return 'pgbouncer was not found; install the Debian package "pgbouncer"';
}

/**
 * @param settings lines for the `[pgbouncer]` section
 * @param onEnd receives the functions that stop the pooler and remove its files
 * @returns the URL of the pooler
 */
export async function launchPgBouncer(serverUrl: string, settings: string, onEnd: OnEnd): Promise<string> {
  const server = new URL(serverUrl);
  const folder = mkdtempSync('/tmp/pulsework-pgbouncer-');
  onEnd(() => rmSync(folder, { recursive: true }));
  chmodSync(folder, 0o755);
  const path = join(folder, 'pgbouncer.ini');
  for (let tries = 1; ; tries++) {
    const [port = 0] = await freePorts(1);
    const lines = [
      '[databases]',
      `* = host=${server.hostname} port=${server.port || 5432} user=${server.username} password=${server.password}`,
      '[pgbouncer]',
      'listen_addr = 127.0.0.1',
      `listen_port = ${port}`,
      'unix_socket_dir =',
      'auth_type = any',
      settings,
    ];
    writeFileSync(path, `${lines.join('\n')}\n`);
    chmodSync(path, 0o644);
    try {
      await launch(path, onEnd);
      return `postgres://${server.username}@127.0.0.1:${port}${server.pathname}`;
    } catch (error) {
      if (tries === PORT_TRIES) throw error;
    }
  }
}

function launch(path: string, onEnd: OnEnd): Promise<void> {
  const child = spawn('sh', ['-c', PROGRAM, 'sh', path], { ...unprivileged(), env, cwd: '/' });
  onEnd(() => void child.stdin.end());
  return new Promise((resolve, reject) => {
    let log = '';
    child.stderr.on('data', (chunk: Buffer) => {
      log += chunk.toString();
      if (log.includes('process up')) resolve();
    });
    child.stderr.on('end', () => reject(new Error(`PgBouncer did not start:\n${log}`)));
  });
}
