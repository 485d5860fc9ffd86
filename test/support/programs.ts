// `npm test` needs only Node, so a test that runs another program is skipped on a machine without it.
import { spawnSync } from 'node:child_process';
import type { TestContext } from 'vitest';

const HARMLESS_ARGUMENTS = { git: ['--version'], openssl: ['version'], sh: ['-c', ':'] } as const;

type Program = keyof typeof HARMLESS_ARGUMENTS;

const isInstalledByProgram = new Map<Program, boolean>();

export function skipWithoutProgram({ skip }: Pick<TestContext, 'skip'>, program: Program): void {
  if (!isInstalledByProgram.has(program)) {
    isInstalledByProgram.set(program, spawnSync(program, HARMLESS_ARGUMENTS[program]).status === 0);
  }
  skip(isInstalledByProgram.get(program) === false, `${program} is not installed`);
}
