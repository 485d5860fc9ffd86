// A temporary copy of a checkout, with its uncommitted changes. Mutants are written only to this copy.
import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { applyMutants, type Mutant } from './mutants.js';

export class CheckoutCopy {
  readonly folder = realpathSync(mkdtempSync(join(tmpdir(), 'pulsework-mutations-')));
  readonly #originals = new Map<string, string>();

  constructor(root: string) {
    const git = (cwd: string, ...args: string[]): string =>
      execFileSync('git', args, { cwd, encoding: 'utf8', maxBuffer: Infinity });
    // Some tests run a program as another user, and some read the git history.
    chmodSync(this.folder, 0o755);
    git(root, 'clone', '--quiet', '--shared', '--no-checkout', '.', this.folder);
    for (const path of git(root, 'ls-files', '-z', '--cached', '--others', '--exclude-standard').split('\0')) {
      if (path !== '' && existsSync(join(root, path))) cpSync(join(root, path), join(this.folder, path));
    }
    git(this.folder, 'add', '--all');
    // Each package is linked by itself, so that Vitest's cache of the mutated modules stays in the copy.
    mkdirSync(join(this.folder, 'node_modules'));
    for (const name of readdirSync(join(root, 'node_modules'))) {
      if (name === '.bin' || !name.startsWith('.')) {
        symlinkSync(join(root, 'node_modules', name), join(this.folder, 'node_modules', name), 'junction');
      }
    }
  }

  /** Applies these mutants, and undoes all earlier ones. */
  mutate(mutants: readonly Mutant[]): void {
    for (const { path } of mutants) {
      if (!this.#originals.has(path)) this.#originals.set(path, readFileSync(join(this.folder, path), 'utf8'));
    }
    for (const [path, source] of this.#originals) {
      const ofFile = mutants.filter((mutant) => mutant.path === path);
      writeFileSync(join(this.folder, path), applyMutants(source, ofFile));
    }
  }

  remove(): void {
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 3 });
  }
}
