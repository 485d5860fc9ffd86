import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { defineConfig } from 'vitest/config';
import { integrationProjects } from './test/integration/projects.js';
import { LongestFirst } from './scripts/longest-first.js';

const at = (path: string): string => fileURLToPath(new URL(path, import.meta.url));

export default defineConfig({
  // Legacy decorators, stated here too: the bundler reads the flag only for files that a tsconfig includes.
  oxc: { decorator: { legacy: true } },
  resolve: {
    alias: [
      { find: /^pulsework$/, replacement: at('./src/index.ts') },
      { find: /^pulsework\/decorators$/, replacement: at('./decorators/index.ts') },
      { find: /^pulsework\/inversify$/, replacement: at('./decorators/inversify.ts') },
      { find: /^pulsework\/nestjs$/, replacement: at('./decorators/nestjs.ts') },
      { find: /^pulsework\/(\w+)$/, replacement: at('./src/$1.ts') },
    ],
  },
  test: {
    // Each project says what it includes: lists of the root would be added to theirs.
    projects: [
      {
        extends: true,
        test: {
          name: 'framework',
          include: ['test/**/*.test.ts', 'examples/**/*.test.ts'],
          exclude: ['**/node_modules/**', 'test/{integration,postgres}/**', 'test/conformance/{wire,pulsar}.test.ts'],
          // Files share what their worker has loaded: loading it anew for each would take a third of the time. So a test
          // takes back whatever it registers for the whole process.
          isolate: false,
        },
      },
      {
        extends: true,
        test: {
          name: 'postgres',
          include: ['test/postgres/**/*.test.ts'],
          isolate: false,
          globalSetup: [at('./test/support/servers/postgres/global-setup.ts')],
        },
      },
      ...integrationProjects,
    ],
    // Three projects need the same files: each is compiled for the first of them, and kept.
    experimental: { fsModuleCache: true },
    passWithNoTests: false,
    sequence: { sequencer: LongestFirst },
    // All of them: vitest leaves one processor free, which is half of a small machine.
    maxWorkers: availableParallelism(),
    // Only guards against hangs: tests on virtual time can be several times slower on a busy machine.
    testTimeout: 180_000,
    hookTimeout: 180_000,
    expect: { poll: { timeout: 60_000 } },
    env: { PULSEWORK_LOG_LEVEL: 'silent' },
    typecheck: { enabled: false },
  },
});
