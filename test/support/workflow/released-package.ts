// Builds a released commit from this clone's history and loads it beside the current source.
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { build } from 'esbuild';
import type * as Core from 'pulsework';
import type * as Postgres from 'pulsework/postgres';
import type * as Sqlite from 'pulsework/sqlite';
import type * as Workflow from 'pulsework/workflow';
import { extractCommit, hasCommit } from '../git-history.js';
import { ROOT } from '../repository-root.js';
import type { Release } from '../../compat/stored-data.js';

export type Package = typeof Core & typeof Postgres & typeof Sqlite & typeof Workflow;

export { hasCommit };

const packages = new Map<Release, Promise<Package>>();

/** A test worker builds each release once, for all of its files. */
export function releasedPackage(release: Release): Promise<Package> {
  const loading = packages.get(release) ?? withReleasedBundle(release, async (url) => (await import(url)) as Package);
  packages.set(release, loading);
  return loading;
}

/** @param use receives the URL of a module that exports the entry points. The file is removed afterwards. */
export async function withReleasedBundle<T>(
  release: string,
  use: (url: string) => Promise<T>,
  entryPoints: readonly string[] = ['index', 'postgres', 'sqlite', 'wire', 'workflow'],
): Promise<T> {
  // Inside the package, so that its dependencies are found.
  const cache = join(ROOT, 'node_modules', '.cache');
  mkdirSync(cache, { recursive: true });
  const dir = mkdtempSync(join(cache, 'pulsework-release-'));
  // `npm test` keeps the temporary folder in memory.
  const sources = mkdtempSync(join(tmpdir(), 'pulsework-release-'));
  try {
    extractCommit(release, sources, ['src']);
    const contents = entryPoints.map((name) => `export * from './src/${name}.ts';`).join('');
    const outfile = join(dir, 'release.mjs');
    await build({
      stdin: { contents, resolveDir: sources },
      outfile,
      bundle: true,
      platform: 'node',
      format: 'esm',
      target: 'node26',
      packages: 'external',
      keepNames: true,
    });
    return await use(pathToFileURL(outfile).href);
  } finally {
    for (const folder of [dir, sources]) rmSync(folder, { recursive: true, force: true });
  }
}
