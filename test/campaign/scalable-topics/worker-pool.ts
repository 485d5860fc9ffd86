// Keeps three worker processes running, as a supervisor would.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';

const WORKERS = 3;

export class WorkerPool {
  readonly #args: readonly string[];
  readonly #folder: string;
  readonly #children: ChildProcess[] = [];
  #isStopping = false;

  /** @param args for Node. @param folder receives the logs. */
  constructor(args: readonly string[], folder: string) {
    this.#args = args;
    this.#folder = folder;
    for (let index = 0; index < WORKERS; index++) this.#start(index);
  }

  /** Sends SIGKILL to a worker. @param choice from 0 up to, but not including, 1. */
  kill(choice: number): void {
    this.#children[Math.floor(choice * WORKERS)]?.kill('SIGKILL');
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#children.map(async (child) => child.kill('SIGKILL') && once(child, 'exit')));
  }

  #start(index: number): void {
    const log = openSync(join(this.#folder, `worker-${index}.log`), 'a');
    const child = spawn(process.execPath, this.#args, { stdio: ['pipe', log, log] });
    closeSync(log);
    child.once('exit', () => this.#isStopping || this.#start(index));
    this.#children[index] = child;
  }
}
