// Reads a page of the manual by its file name, whichever folder has it.
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from './repository-root.js';

/** @param name the file name without `.md` */
export function guideText(name: string): string {
  const paths = globSync(`docs/{,reference/,guides/*/}${name}.md`, { cwd: ROOT });
  assert.equal(paths.length, 1, `expected one page named "${name}"`);
  return readFileSync(join(ROOT, paths[0]!), 'utf8');
}
