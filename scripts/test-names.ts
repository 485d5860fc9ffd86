// A test file's folder names its subject, and its suffix says what it needs: `NAME.test.ts` or `NAME.SUFFIX.test.ts`.

export type Project = 'unit' | 'framework' | 'long' | 'toolchain' | 'postgres' | 'integration';

/** The projects that run the files with each suffix. docs/internals/tests.md explains the suffixes. */
export const PROJECTS_BY_SUFFIX = {
  sampled: ['framework', 'long'],
  long: ['long'],
  stores: ['framework', 'postgres'],
  postgres: ['postgres'],
  pulsar: ['integration'],
  prometheus: ['long'],
  browser: ['toolchain'],
  npm: ['toolchain'],
} as const satisfies Record<string, readonly Project[]>;

export type Suffix = keyof typeof PROJECTS_BY_SUFFIX;

export const WITHOUT_SUFFIX = '+([^.]).test.ts';

/** @param folders a glob. */
export function filesWithSuffixOf(folders: string, ...wanted: Project[]): string[] {
  return Object.entries<readonly Project[]>(PROJECTS_BY_SUFFIX)
    .filter(([, projects]) => projects.some((project) => wanted.includes(project)))
    .map(([suffix]) => `${folders}/**/*.${suffix}.test.ts`);
}
