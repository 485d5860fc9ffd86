// A user's project that has the packed package and the checkout's other packages, laid out as a package manager does.
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { onTestFinished } from 'vitest';
import { ROOT } from '../repository-root.js';

const MODULES = join(ROOT, 'node_modules');

export class UserProject {
  readonly #folder = mkdtempSync(join(tmpdir(), 'pulsework-user-'));

  /** pnpm links the package from a hidden folder, and keeps its dependencies there. */
  constructor(packageFolder: string, manager: 'npm' | 'pnpm') {
    onTestFinished(() => rmSync(this.#folder, { recursive: true, force: true }));
    const visible = join(this.#folder, 'node_modules');
    const home = manager === 'npm' ? visible : join(visible, '.pnpm/pulsework/node_modules');
    for (const part of ['package.json', 'dist']) {
      cpSync(join(packageFolder, part), join(home, 'pulsework', part), { recursive: true });
    }
    if (home !== visible) symlinkSync(join(home, 'pulsework'), join(visible, 'pulsework'), 'junction');
    const { dependencies } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { dependencies: object };
    const own = Object.keys(dependencies).map((name) => name.split('/')[0]);
    for (const name of readdirSync(MODULES).filter((each) => !each.startsWith('.'))) {
      if (own.includes(name)) cpSync(join(MODULES, name), join(home, name), { recursive: true });
      else symlinkSync(join(MODULES, name), join(visible, name), 'junction');
    }
  }

  /**
   * Compiles the files as one program with `declaration`.
   * @returns the first line of each error
   */
  compile(files: Readonly<Record<string, string>>, options: object = {}, compiler = 'typescript'): string[] {
    const compilerOptions = {
      strict: true,
      declaration: true,
      noEmit: true,
      module: 'nodenext',
      target: 'es2025',
      types: ['node'],
      experimentalDecorators: true,
      skipLibCheck: true,
      ...options,
    };
    const settings = { compilerOptions, files: Object.keys(files) };
    const all = { ...files, 'package.json': '{ "type": "module" }', 'tsconfig.json': JSON.stringify(settings) };
    for (const [path, text] of Object.entries(all)) {
      mkdirSync(dirname(join(this.#folder, path)), { recursive: true });
      writeFileSync(join(this.#folder, path), text);
    }
    const args = [join(MODULES, compiler, 'bin/tsc'), '--pretty', 'false'];
    const { stdout, stderr, status } = spawnSync(process.execPath, args, { cwd: this.#folder, encoding: 'utf8' });
    if (status !== 0 && stdout === '') throw new Error(`the compiler failed: ${stderr}`);
    return stdout.match(/^\S.*/gm) ?? [];
  }

  read(path: string): string {
    return readFileSync(join(this.#folder, path), 'utf8');
  }
}
