// Real Redis, MySQL and MongoDB servers on loopback. Their programs must be on PATH. They end with this process.
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { resolve } from 'node:path';
import { refusingPort } from './ports.js';
import { HOST } from './trials.js';

interface Program {
  readonly command: string;
  readonly args: readonly string[];
  /** The line of the log after which the server accepts connections. */
  readonly ready: RegExp;
}

export class ServerProcess {
  readonly port: number;
  readonly #program: Program;
  #child: ChildProcess | undefined;

  private constructor(port: number, program: Program) {
    this.port = port;
    this.#program = program;
    process.once('exit', () => this.#child?.kill('SIGKILL'));
  }

  /** Keeps its data through a restart. */
  static redis(...settings: readonly string[]): Promise<ServerProcess> {
    return ServerProcess.#launch((port, folder) => ({
      command: 'redis-server',
      args: ['--bind', HOST, '--port', String(port), '--dir', folder, '--save', '3600 1', ...settings],
      ready: /Server initialized/,
    }));
  }

  static mysql(...settings: readonly string[]): Promise<ServerProcess> {
    return ServerProcess.#launch((port, folder) => {
      const shared = ['--no-defaults', '--user=root', `--datadir=${folder}`];
      execFileSync('mysqld', [...shared, '--initialize-insecure'], { stdio: 'pipe' });
      return {
        command: 'mysqld',
        args: [...shared, `--bind-address=${HOST}`, `--port=${port}`, '--socket=socket', '--mysqlx=OFF', ...settings],
        ready: /ready for connections/,
      };
    });
  }

  static mongodb(): Promise<ServerProcess> {
    return ServerProcess.#launch((port, folder) => ({
      command: 'mongod',
      args: ['--bind_ip', HOST, '--port', String(port), '--dbpath', folder, '--nounixsocket'],
      ready: /Waiting for connections/,
    }));
  }

  static async #launch(programFor: (port: number, folder: string) => Program): Promise<ServerProcess> {
    const port = await refusingPort();
    const server = new ServerProcess(port, programFor(port, resolve(mkdtempSync('data-'))));
    await server.start();
    return server;
  }

  start(): Promise<void> {
    const { command, args, ready } = this.#program;
    const child = spawn(command, args);
    this.#child = child;
    return new Promise((started, failed) => {
      let log = '';
      const read = (chunk: Buffer): void => {
        log += chunk.toString();
        if (ready.test(log)) started();
      };
      child.stdout.on('data', read);
      child.stderr.on('data', read);
      child.once('error', failed);
      child.once('exit', () => failed(new Error(`${command} did not start:\n${log}`)));
    });
  }

  async stop(): Promise<void> {
    const exited = once(this.#child!, 'exit');
    this.#child!.kill();
    await exited;
  }
}
