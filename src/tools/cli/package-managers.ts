// Finds a project's package manager. Commands come only from the table below, and never from a user's file.
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { CliError, EXIT } from './exit-codes.js';
import { readManifest } from './manifest.js';

export interface PackageManager {
  readonly name: 'npm' | 'pnpm' | 'yarn' | 'bun';
  /** Only digits and dots. Set if the project's `packageManager` field has such a version. */
  readonly version?: string | undefined;
  readonly lockFile: string;
  /** Installs the packages, and updates the lock file. */
  readonly install: string;
  /** Runs the project's `test` script. */
  readonly test: string;
  /** Precedes the name of a program that the project has installed. */
  readonly exec: string;
}

export const NPM: PackageManager = {
  name: 'npm',
  lockFile: 'package-lock.json',
  install: 'npm install',
  test: 'npm test',
  exec: 'npx',
};

const PNPM: PackageManager = {
  name: 'pnpm',
  lockFile: 'pnpm-lock.yaml',
  // Where the variable CI is set, pnpm otherwise rejects a package.json that is ahead of its lock file.
  install: 'pnpm install --no-frozen-lockfile',
  test: 'pnpm test',
  exec: 'pnpm exec',
};

/** npm is last, because one stray "npm install" leaves its lock file in any project. */
const MANAGERS: readonly PackageManager[] = [
  PNPM,
  { name: 'yarn', lockFile: 'yarn.lock', install: 'yarn install', test: 'yarn test', exec: 'yarn run' },
  { name: 'bun', lockFile: 'bun.lock', install: 'bun install', test: 'bun run test', exec: 'bun run' },
  NPM,
];

const VERSION_PATTERN = /^\w+@(\d+\.\d+\.\d+)(?:\+|$)/;

export const PNPM_SETTINGS_FILE = 'pnpm-workspace.yaml';

/**
 * The project's `packageManager` field decides, then its lock file or pnpm workspace, then the manager that runs us.
 * @param userAgent the variable `npm_config_user_agent`, which every manager sets for its programs
 */
export function findPackageManager(folder: string, userAgent: string | undefined): PackageManager {
  const declared = readManifest(folder).packageManager;
  if (declared !== undefined) return requireKnownManager(declared, folder);
  const locking = MANAGERS.find(({ lockFile }) => existsSync(join(folder, lockFile)));
  if (locking !== undefined) return locking;
  if (findPnpmWorkspace(folder) !== undefined) return PNPM;
  return MANAGERS.find(({ name }) => userAgent?.startsWith(`${name}/`)) ?? NPM;
}

function requireKnownManager(declared: unknown, folder: string): PackageManager {
  const manager = MANAGERS.find(({ name }) => typeof declared === 'string' && declared.split('@')[0] === name);
  if (manager !== undefined) return { ...manager, version: VERSION_PATTERN.exec(String(declared))?.[1] };
  throw new CliError(
    `"packageManager" in ${join(folder, 'package.json')} must name pnpm, yarn, bun or npm`,
    EXIT.usage,
  );
}

/** The nearest folder, from this one upwards, that has pnpm's settings. pnpm keeps its lock file there too. */
export function findPnpmWorkspace(folder: string): string | undefined {
  if (existsSync(join(folder, PNPM_SETTINGS_FILE))) return folder;
  const parent = dirname(folder);
  return parent === folder ? undefined : findPnpmWorkspace(parent);
}
