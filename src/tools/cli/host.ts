// Everything that commands need from their process. Tests supply their own host to run commands in-process.
import type { ChildProcess } from 'node:child_process';
import type { Readable, Writable } from 'node:stream';
import type { ProcessSignals } from '../../ports/process-signals.js';

/** The `pulsework` process that forked this one. */
export interface ParentProcess {
  /** Resolves once the message has left this process, or the parent is gone. */
  send(message: object): Promise<void>;
  /** Resolves with the next message. */
  receive(): Promise<unknown>;
}

export interface ProcessHost {
  readonly cwd: string;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Sets a variable for the application's code. */
  setVariable?(name: string, value: string): void;
  readonly stdin: Readable & { readonly isTTY?: boolean };
  readonly stdout: Writable & { readonly isTTY?: boolean };
  readonly stderr: Writable & { readonly isTTY?: boolean; readonly columns?: number };
  readonly signals: ProcessSignals;
  /** Calls `listener` when a write to standard output or error fails, instead of ending the process. */
  onOutputError?(listener: (error: Error) => void): void;
  /**
   * Keeps SIGINT and SIGTERM from the listeners that `node --import` has added.
   * @returns a function that calls them for the signals received since. It never rejects.
   */
  holdPreloadedListeners?(): () => Promise<unknown>;
  /** The path of the `pulsework` program. */
  readonly programPath: string;
  /** The options of Node that a child inherits, from the command line and from NODE_OPTIONS. */
  readonly nodeOptions?: readonly string[] | undefined;
  /**
   * Runs the program in a child process, which shuts down gracefully when it is disconnected.
   * @param output where the child's standard output goes. @default 'stdout'
   */
  fork(args: readonly string[], env: Readonly<Record<string, string>>, output?: 'stdout' | 'stderr'): ChildProcess;
  readonly parent?: ParentProcess | undefined;
  /** Imports a JavaScript or TypeScript file by its absolute path. */
  importModule(path: string): Promise<Readonly<Record<string, unknown>>>;
}
