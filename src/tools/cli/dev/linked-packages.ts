// Finds the source folders of a project's linked packages: workspaces, `file:` dependencies and `npm link`.
import { existsSync, readdirSync, realpathSync } from 'node:fs';
import { dirname, join, sep } from 'node:path';
import { readManifest } from '../manifest.js';

/** Real paths, including those of the packages that linked packages link to. @throws CliError for a bad manifest */
export function findLinkedPackages(project: string): string[] {
  const { dependencies, devDependencies } = readManifest(project);
  const root = realpathSync(project);
  const found = new Set([root]);
  const visit = (from: string, names: readonly string[]): void => {
    for (const name of names) {
      const folder = locatePackage(from, name);
      if (folder === undefined || found.has(folder) || folder.split(sep).includes('node_modules')) continue;
      found.add(folder);
      const manifest = readManifest(folder);
      visit(folder, Object.keys({ ...manifest.dependencies, ...manifest.peerDependencies }));
    }
  };
  // `npm link` does not add its package to the manifest.
  visit(root, [...Object.keys({ ...dependencies, ...devDependencies }), ...listLinks(join(root, 'node_modules'))]);
  return [...found].slice(1);
}

/** Looks in the parent folders too, as Node does, because workspaces share the `node_modules` of their root. */
export function locatePackage(from: string, name: string): string | undefined {
  const path = join(from, 'node_modules', name);
  if (existsSync(path)) return realpathSync(path);
  return dirname(from) === from ? undefined : locatePackage(dirname(from), name);
}

function listLinks(folder: string): string[] {
  if (!existsSync(folder)) return [];
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    if (entry.isSymbolicLink()) return [entry.name];
    const isScope = entry.isDirectory() && entry.name.startsWith('@');
    return isScope ? listLinks(join(folder, entry.name)).map((name) => join(entry.name, name)) : [];
  });
}
