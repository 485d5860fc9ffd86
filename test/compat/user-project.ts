// A TypeScript project outside the checkout, in which a test installs the package and runs programs as a user does.
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { ROOT } from '../support/repository-root.js';

export const TEST_TIMEOUT_MS = 600_000;
/** Shorter than the test's timeout, so that the error names a command that hangs, and shows its output. */
const COMMAND_TIMEOUT_MS = 300_000;
const TSC = join(ROOT, 'node_modules/typescript/bin/tsc');
// `npm test` exports this project's settings, which a user's shell does not have.
const env = {
  ...process.env,
  npm_config_ignore_scripts: undefined,
  npm_config_local_prefix: undefined,
  npm_config_prefer_offline: 'true',
  npm_config_audit: 'false',
  PULSAR_URL: undefined,
};

/** Returns the command's output. If the command fails, the error's message contains that output. */
export function run(cwd: string, command: string, ...args: string[]): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile(command, args, { cwd, env, timeout: COMMAND_TIMEOUT_MS }, (error, stdout) => {
      if (error === null) resolve(stdout.trim());
      else reject(new Error(`${error.message}\n${stdout}`));
    });
  });
}

export function newProject(parent: string, otherOptions: object = {}): string {
  const project = mkdtempSync(join(parent, 'project-'));
  const compilerOptions = {
    strict: true,
    target: 'es2026',
    module: 'nodenext',
    types: ['node'],
    experimentalDecorators: true,
    skipLibCheck: true,
    ...otherOptions,
  };
  writeFileSync(join(project, 'package.json'), JSON.stringify({ type: 'module' }));
  writeFileSync(join(project, 'tsconfig.json'), JSON.stringify({ compilerOptions }));
  return project;
}

/** Gives the project these packages of the checkout, and those that every program needs. */
export function linkPackages(project: string, names: readonly string[] = []): void {
  for (const name of ['@types/node', 'zod', ...names]) {
    const link = join(project, 'node_modules', name);
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(join(ROOT, 'node_modules', name), link);
  }
}

/** Compiles the project against the installed declarations. The compiler writes its output even if it reports errors. */
export async function compile(project: string): Promise<void> {
  await run(project, 'node', TSC, '--pretty', 'false');
}
