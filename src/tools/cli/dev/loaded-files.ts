// Tells whether a new process would load other files than this one has loaded.
import { statSync } from 'node:fs';
import { isBuiltin, registerHooks } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { locatePackage } from './linked-packages.js';

const PACKAGE_NAME_PATTERN = /^(@[^/]+\/)?\w[^/:]*(?=\/|$)/;

interface Observation {
  readonly observe: () => string;
  readonly seen: string;
}

export class LoadedFiles {
  readonly #observations: Map<string, Observation> = new Map();

  /** Call before the file is read. It may be missing. */
  addFile(path: string): void {
    this.#add(path, () => versionOf(path));
  }

  /** A package manager may link a name to another folder, and leave the old files as they are. */
  addPackage(from: string, name: string): void {
    this.#add(`${name} from ${from}`, () => {
      const folder = locatePackage(from, name);
      return folder === undefined ? 'missing' : `${folder} ${versionOf(join(folder, 'package.json'))}`;
    });
  }

  /** Adds every module and package that is imported or required during `load`. */
  async record(load: () => Promise<void>): Promise<void> {
    const hooks = registerHooks({
      resolve: (specifier, context, nextResolve) => {
        const { parentURL = '' } = context;
        const name = isBuiltin(specifier) ? undefined : PACKAGE_NAME_PATTERN.exec(specifier)?.[0];
        if (name !== undefined && isFileUrl(parentURL)) this.addPackage(dirname(fileURLToPath(parentURL)), name);
        const resolved = nextResolve(specifier, context);
        if (isFileUrl(resolved.url)) this.addFile(fileURLToPath(resolved.url));
        return resolved;
      },
    });
    try {
      await load();
    } finally {
      hooks.deregister();
    }
  }

  hasChanged(): boolean {
    return this.#observations.values().some(({ observe, seen }) => observe() !== seen);
  }

  #add(subject: string, observe: () => string): void {
    if (!this.#observations.has(subject)) this.#observations.set(subject, { observe, seen: observe() });
  }
}

/** npm gives all files of a package one modification time, but it cannot choose the time of the last status change. */
function versionOf(path: string): string {
  const stats = statSync(path, { throwIfNoEntry: false });
  return stats === undefined ? 'missing' : `${stats.ino} ${stats.size} ${stats.ctimeMs}`;
}

function isFileUrl(url: string): boolean {
  return url.startsWith('file:');
}
