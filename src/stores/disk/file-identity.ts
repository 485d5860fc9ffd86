// Detects that an open file is no longer at its path. Writes to such a file succeed, but a restart does not find them.
import { statSync } from 'node:fs';
import { resolve } from 'node:path';
import { PulseworkError } from '../../core/base/errors.js';

export class FileIdentity {
  readonly #path: string;
  readonly #deviceAndInode: string | undefined;
  readonly #remedy: string;

  /** Remembers the file that is at `path` now. */
  constructor(path: string, remedy: string = 'restore its folder and restart the process') {
    this.#path = resolve(path);
    this.#deviceAndInode = readDeviceAndInode(this.#path);
    this.#remedy = remedy;
  }

  /** @throws PulseworkError STORE_NOT_WRITABLE if the path no longer leads to the same file. */
  checkStillAtPath(): void {
    if (this.#deviceAndInode !== undefined && readDeviceAndInode(this.#path) === this.#deviceAndInode) return;
    throw new PulseworkError(
      'STORE_NOT_WRITABLE',
      `the store file ${this.#path} was removed, moved or replaced while it was open, so new writes would be lost; ${this.#remedy}`,
    );
  }
}

function readDeviceAndInode(path: string): string | undefined {
  const stats = statSync(path, { bigint: true, throwIfNoEntry: false });
  return stats && `${stats.dev}:${stats.ino}`;
}
