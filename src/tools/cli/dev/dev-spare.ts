// Keeps the next worker of `pulsework dev` waiting with its libraries loaded. `spare-process.ts` is that worker's side.
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { EXIT } from '../exit-codes.js';

/** The first argument of a spare. The second is the absolute path of the config or module, and the command follows. */
export const DEV_SPARE_ARGUMENT = '--dev-spare';

export const SPARE_MESSAGES = {
  /** To a spare: run the command. */
  proceed: { spare: 'proceed' },
  /** Its answer. An outdated spare exits instead. */
  proceeding: { spare: 'proceeding' },
  /** From any worker. The next spare no longer slows its start. */
  hasStarted: { spare: 'has-started' },
} as const;

/** A spare would run such code before it is edited, and open its ports while the current worker has them. */
const EARLY_NODE_OPTION_PATTERN = /(^|\s)"?(-r\b|--(import|require|inspect|env[-_]file|[\w-]*(loader|config[-_]file)))/;

/** @param nodeOptions those of the command line and of NODE_OPTIONS */
export function allowsSpare(nodeOptions: readonly string[]): boolean {
  return !nodeOptions.some((option) => EARLY_NODE_OPTION_PATTERN.test(option));
}

export class SpareWorker {
  readonly #forkWorker: () => ChildProcess;
  readonly #forkSpare: () => ChildProcess;
  #spare: ChildProcess | undefined;
  #isClosed = false;

  constructor(forkWorker: () => ChildProcess, forkSpare: () => ChildProcess) {
    this.#forkWorker = forkWorker;
    this.#forkSpare = forkSpare;
  }

  /** Returns a worker that has begun to load the application. */
  async startWorker(): Promise<ChildProcess> {
    const spare = this.#spare;
    const isUsable = spare !== undefined && (await proceeds(spare));
    this.#spare = undefined;
    const worker = isUsable ? spare : this.#forkWorker();
    worker.on('message', (message) => isMessage(message, SPARE_MESSAGES.hasStarted) && this.#prepare());
    // A worker whose code does not load is the most likely to be replaced soon.
    worker.on('exit', (code) => code === EXIT.usage && this.#prepare());
    return worker;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const spare = this.#spare;
    // It has run none of the application's code, so it has nothing to finish.
    if (spare?.kill('SIGKILL') === true) await once(spare, 'exit');
  }

  #prepare(): void {
    if (this.#isClosed || this.#spare !== undefined) return;
    // Without a spare, the next worker starts as the first one did, and reports any lasting problem.
    this.#spare = this.#forkSpare().on('error', () => undefined);
  }
}

function proceeds(spare: ChildProcess): Promise<boolean> {
  if (!spare.connected) return Promise.resolve(false);
  return new Promise((resolve) => {
    spare.on('message', (message) => isMessage(message, SPARE_MESSAGES.proceeding) && resolve(true));
    spare.once('disconnect', () => resolve(false));
    spare.send(SPARE_MESSAGES.proceed);
  });
}

function isMessage(message: unknown, expected: { readonly spare: string }): boolean {
  return (message as Partial<typeof expected> | null)?.spare === expected.spare;
}
