// The test files that call `releasesToCheck`, by the value of the campaign's `--check`.

export interface Check {
  readonly project: 'toolchain' | 'long' | 'postgres';
  readonly files: readonly string[];
}

export const CHECKS: Readonly<Record<string, Check>> = {
  examples: { project: 'toolchain', files: ['test/compat/install.npm.test.ts'] },
  api: { project: 'long', files: ['test/compat/types.long.test.ts', 'test/compat/dashboard.long.test.ts'] },
  workers: {
    project: 'postgres',
    files: [
      'test/workflow/deploys/mixed-fleet.postgres.test.ts',
      'test/workflow/deploys/rolling-upgrade.postgres.test.ts',
    ],
  },
};
