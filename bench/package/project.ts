// A project from `pulsework init`, with the package and the libraries of a built checkout.
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { OTHER_BUILD, type Build } from '../harness/builds.js';

export const PROGRAM = 'node_modules/pulsework/dist/src/cli/bin.js';
/** Variables such as NODE_EXTRA_CA_CERTS add a fixed cost to every process, which would flatter the ratios. */
export const PLAIN_ENV: NodeJS.ProcessEnv = { PATH: process.env['PATH'] };

export type Template = 'default' | 'minimal';

/** Use as `Benchmark.prepare`. */
export function requireBuiltPackage(): Promise<string | undefined> {
  return Promise.resolve(existsSync('dist') ? undefined : 'run "npm run build" first');
}

/** The package is copied, because tsx compiles files outside node_modules. The folder is removed when this process exits. */
export function createProject(build: Build, template: Template): string {
  const checkout = resolve(build === 'this build' ? '.' : (process.env[OTHER_BUILD] ?? ''));
  const project = mkdtempSync(join(tmpdir(), 'pulsework-project-'));
  process.once('exit', () => rmSync(project, { recursive: true, force: true }));
  const modules = join(project, 'node_modules');
  mkdirSync(modules);
  for (const name of readdirSync(join(checkout, 'node_modules'))) {
    symlinkSync(join(checkout, 'node_modules', name), join(modules, name));
  }
  for (const name of ['package.json', 'dist']) {
    cpSync(join(checkout, name), join(modules, 'pulsework', name), { recursive: true });
  }
  execFileSync(process.execPath, [PROGRAM, 'init', '--template', template], { cwd: project, stdio: 'pipe' });
  return project;
}
