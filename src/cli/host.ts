// Everything that commands need from their process. Tests supply their own host to run commands in-process.
import type { Readable, Writable } from 'node:stream';
import type { ProcessSignals } from '../ports/process-signals.js';

export interface Host {
  readonly cwd: string;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly stdin: Readable & { readonly isTTY?: boolean };
  readonly stdout: Writable & { readonly isTTY?: boolean };
  readonly stderr: Writable & { readonly isTTY?: boolean; readonly columns?: number };
  readonly signals: ProcessSignals;
  /** The path of the `pulsework` program, for starting child processes. */
  readonly program: string;
  /** Imports a JavaScript or TypeScript file by its absolute path. */
  importModule(path: string): Promise<Readonly<Record<string, unknown>>>;
}
