// The mutants on the lines that changed since a commit. A renamed file or new indentation is not a change.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { mutantsOf, type Mutant } from './mutants.js';

/** @param root a checkout. Its tracked files count as they are on disk. */
export function changedMutants(root: string, since: string): Mutant[] {
  const options = ['--unified=0', '--find-renames', '--ignore-all-space', '--no-prefix', '--no-color', '--no-ext-diff'];
  const diff = execFileSync('git', ['diff', ...options, since, '--', 'src', 'decorators'], {
    cwd: root,
    encoding: 'utf8',
    maxBuffer: Infinity,
  });
  return [...addedLines(diff)].flatMap(([path, lines]) =>
    path.endsWith('.ts')
      ? mutantsOf(path, readFileSync(join(root, path), 'utf8')).filter(({ line }) => lines.has(line))
      : [],
  );
}

function addedLines(diff: string): Map<string, Set<number>> {
  const linesByPath = new Map<string, Set<number>>();
  let lines = new Set<number>();
  for (const [, path, first, count = '1'] of diff.matchAll(/^\+\+\+ (.+)$|^@@ \S+ \+(\d+)(?:,(\d+))? @@/gm)) {
    if (path !== undefined) linesByPath.set(path, (lines = new Set()));
    else for (let offset = 0; offset < Number(count); offset++) lines.add(Number(first) + offset);
  }
  return linesByPath;
}
