// Watches a project's source files.
import type { Stats } from 'node:fs';
import { basename, relative, resolve } from 'node:path';
import { watch } from 'chokidar';
import { toError } from '../../../core/base/errors.js';
import { findLinkedPackages } from './linked-packages.js';

/** Other JSON files are left out, because a handler that writes one would restart itself forever. */
const WATCHED_FILE_PATTERN = /^[^.].*\.[cm]?[jt]sx?$|^(\.env|package\.json|tsconfig.*\.json)$/;
const IGNORED_FOLDER = /^(\.|(node_modules|coverage)$)/;

/**
 * Watches the project and its linked packages. Every change after the promise has resolved is reported.
 * @returns a function that stops watching.
 */
export async function watchSources(
  project: string,
  changed: (file: string) => void,
  failed: (error: Error) => void,
): Promise<() => Promise<void>> {
  const roots = new Set([project]);
  const addLinkedPackages = (): void => {
    try {
      for (const folder of findLinkedPackages(project)) roots.add(folder);
    } catch (error) {
      failed(toError(error));
    }
  };
  const report = (path: string): void => {
    if (basename(path) === 'package.json') {
      addLinkedPackages();
      watcher.add([...roots]);
    }
    changed(relative(project, path));
  };
  addLinkedPackages();
  const watcher = watch([...roots], {
    ignoreInitial: true,
    followSymlinks: false,
    ignored: (path, stats) => stats !== undefined && !roots.has(resolve(path)) && isIgnored(basename(path), stats),
  });
  watcher.on('add', report).on('change', report).on('unlink', report);
  watcher.on('error', (error) => failed(toError(error)));
  await new Promise<void>((ready) => watcher.once('ready', ready));
  return () => watcher.close();
}

function isIgnored(name: string, stats: Stats): boolean {
  return stats.isDirectory() ? IGNORED_FOLDER.test(name) : !WATCHED_FILE_PATTERN.test(name);
}
