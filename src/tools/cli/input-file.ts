// Opens the file or the standard input from which a command reads JSON records.
import { createReadStream, statSync } from 'node:fs';
import { resolve } from 'node:path';
import type { Readable } from 'node:stream';
import type { Cli } from './cli.js';
import { CliError, EXIT } from './exit-codes.js';

/**
 * Checks the file now, and opens it when the result is called.
 * @param file `-` for standard input
 * @param remedy follows the error for a missing file
 */
export function createFileOpener({ host, out }: Cli, file: string, remedy: string): () => Readable {
  if (file === '-') {
    if (host.stdin.isTTY === true) out.printToStderr('Type one JSON value per line. Press Ctrl+D to finish.');
    return () => host.stdin;
  }
  const path = resolve(host.cwd, file);
  if (statSync(path, { throwIfNoEntry: false })?.isDirectory() === false) return () => createReadStream(path);
  throw new CliError(`${file} is not a file; ${remedy}`, EXIT.usage);
}
