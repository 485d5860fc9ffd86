// Keeps one child process for `dev`, and replaces it after a change.
import type { ChildProcess } from 'node:child_process';
import { Alarm } from '../../../core/base/async/timers.js';
import { systemClock } from '../../../system/system-clock.js';
import type { Output } from '../output.js';

/** Editors and formatters write a file several times. */
const RESTART_DEBOUNCE_MS = 150;
export const DRAIN_DEADLINE_MS = 5_000;
/** A runtime closes within 2 s of its deadline. */
const KILL_AFTER_MS = DRAIN_DEADLINE_MS + 3_000;

type Fork = () => ChildProcess | Promise<ChildProcess>;

export class ProcessSupervisor {
  readonly #name: string;
  readonly #fork: Fork;
  readonly #out: Output;
  #child: ChildProcess | undefined;
  readonly #restartDebounce: Alarm;
  #changedFile = '';
  #restartChain: Promise<void> = Promise.resolve();
  #isClosed = false;

  /** @param name what the process is called after "the", such as `worker`. */
  constructor(name: string, fork: Fork, out: Output) {
    this.#name = name;
    this.#fork = fork;
    this.#out = out;
    this.#restartDebounce = new Alarm(systemClock, () => {
      out.printToStderr(`${this.#changedFile} changed; restarting the ${name}`);
      this.#restartChain = this.#restartChain.then(() => this.#stop()).then(() => this.#start());
    });
  }

  start(): void {
    this.#restartChain = this.#restartChain.then(() => this.#start());
  }

  async #start(): Promise<void> {
    if (this.#isClosed) return;
    const child = await this.#fork();
    this.#child = child;
    const ended = (reason: string): void => {
      if (this.#child !== child) return;
      this.#child = undefined;
      this.#out.printToStderr(`The ${this.#name} stopped (${reason}). Save a file to restart it.`);
    };
    child.on('error', ({ message }) => ended(message));
    child.on('exit', (code, signal) => ended(signal ?? `exit code ${code}`));
  }

  onFileChanged(file: string): void {
    this.#changedFile = file;
    this.#restartDebounce.set(RESTART_DEBOUNCE_MS);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#restartDebounce.close();
    await this.#restartChain;
    await this.#stop();
  }

  async #stop(): Promise<void> {
    const child = this.#child;
    if (child === undefined) return;
    this.#child = undefined;
    const timer = systemClock.setTimer(KILL_AFTER_MS, () => {
      this.#out.printToStderr(
        `The ${this.#name} did not stop in time and was killed. Any messages that it held are redelivered.`,
      );
      child.kill('SIGKILL');
    });
    if (child.connected) child.disconnect();
    await new Promise((resolve) => child.once('exit', resolve));
    timer.cancel();
  }
}
