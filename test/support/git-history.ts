// Reads earlier commits, which a shallow clone, an archive or a machine without git cannot provide.
import { execFileSync, spawnSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'vitest';
import { ROOT } from './repository-root.js';

export function hasCommit(commit: string): boolean {
  return spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: ROOT }).status === 0;
}

/** Throws instead of skipping if PULSEWORK_REQUIRE_HISTORY is 1, as it is in the gate. */
export function skipWithoutCommit({ skip }: Pick<TestContext, 'skip'>, commit: string): void {
  if (hasCommit(commit)) return;
  const reason = `needs git and a clone that contains commit ${commit}`;
  if (process.env['PULSEWORK_REQUIRE_HISTORY'] === '1') throw new Error(`${reason}; run "git fetch --unshallow"`);
  skip(true, reason);
}

/** Writes these paths of a commit to `folder`, which must be absolute and exist. */
export function extractCommit(commit: string, folder: string, paths: readonly string[]): void {
  // With an index of its own, the command neither changes nor locks the checkout's.
  const index = join(folder, 'git-index');
  const env = { ...process.env, GIT_INDEX_FILE: index };
  const git = (args: readonly string[], input?: Buffer): Buffer => execFileSync('git', args, { cwd: ROOT, env, input });
  git(['read-tree', commit]);
  git([`--work-tree=${folder}`, 'checkout-index', '-z', '--stdin'], git(['ls-files', '-z', '--', ...paths]));
  rmSync(index);
}
