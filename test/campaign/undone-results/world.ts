// Processes of any release on one broker and database, in virtual time. The clock stands still during a store call.
import { consoleLogger, type Runtime, type WorkflowCodec } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import type { WorkflowStore } from 'pulsework/workflow';
import { sleep } from '../../../src/core/base/async/waits.js';
import { CrashableClock } from '../../../src/testing/faults/crashable-clock.js';
import { scattered } from '../../support/seeded.js';
import type { Build } from './workflows.js';

export interface Database {
  readonly newStore: () => WorkflowStore;
  readonly codec?: WorkflowCodec | undefined;
}

export interface Process {
  readonly runtime: Runtime;
  readonly store: WorkflowStore;
  readonly pause: (ms: number) => Promise<void>;
  readonly crash: () => void;
}

export class World {
  readonly #clock = new FakeClock();
  readonly #broker = new EmbeddedBroker({ clock: this.#clock });
  readonly #database: Database;
  readonly #calls: Promise<unknown>[] = [];
  readonly #processes: Process[] = [];

  constructor(database: Database) {
    this.#database = database;
  }

  async startProcess(build: Build): Promise<Process> {
    const clock = new CrashableClock(this.#clock);
    const transport = embedded({ broker: this.#broker });
    const runtime = await this.run(
      build.Runtime.start({
        transport: withProperties(transport, (name, value) => (name === 'clock' ? clock : value)),
        handlers: [],
        logger: consoleLogger({ level: 'silent' }),
        workflowCodec: this.#database.codec,
        random: scattered(this.#processes.length + 1),
      }),
    );
    const crash = (): void => {
      clock.crash();
      void transport.close();
    };
    const process = { runtime, store: this.#connect(clock), pause: (ms: number) => sleep(clock, ms), crash };
    this.#processes.push(process);
    return process;
  }

  async advanceBy(ms: number): Promise<void> {
    const endMs = this.#clock.now() + ms;
    await this.#settle();
    while (this.#clock.now() < endMs) {
      await this.#clock.advanceBy(Math.min(this.#clock.pendingTimers[0] ?? Infinity, endMs - this.#clock.now()));
      await this.#settle();
    }
  }

  /** Advances the clock until `work` has settled. */
  async run<T>(work: Promise<T>): Promise<T> {
    const state = { isSettled: false };
    void Promise.allSettled([work]).then(() => (state.isSettled = true));
    await this.#settle();
    while (!state.isSettled) await this.advanceBy(250);
    return work;
  }

  async close(): Promise<void> {
    for (const process of this.#processes) process.crash();
    await this.#settle();
  }

  /** The calls of a crashed process never reach the database. */
  #connect(clock: CrashableClock): WorkflowStore {
    return withProperties(this.#database.newStore(), (_name, value) => {
      if (typeof value !== 'function') return value;
      return (...args: unknown[]): unknown => {
        if (clock.hasCrashed) return new Promise(() => undefined);
        const answer: unknown = Reflect.apply(value, undefined, args);
        this.#calls.push(Promise.allSettled([answer]));
        return answer;
      };
    });
  }

  async #settle(): Promise<void> {
    do {
      await Promise.all(this.#calls.splice(0));
      await this.#clock.advanceBy(0);
    } while (this.#calls.length > 0);
  }
}

/** @param replace receives each property that is read. A method is already bound. */
function withProperties<T extends object>(inner: T, replace: (name: string | symbol, value: unknown) => unknown): T {
  return new Proxy(inner, {
    get(target, name) {
      const value: unknown = Reflect.get(target, name);
      return replace(name, typeof value === 'function' ? value.bind(target) : value);
    },
  });
}
