import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { defineConfig } from 'vitest/config';
import { LongestFirst } from './scripts/longest-first.js';

const at = (path: string): string => fileURLToPath(new URL(path, import.meta.url));

/** `npm test` runs these files of test/unit, but `test:unit` does not. */
const SLOW_UNIT = '*crashes|*kill|*kills|*model|*fuzz|*processes|*programs|*scale|*limits|check-plugin|idle-checks';

// Tests are grouped by what they need. Every file that no list names needs only Node.
const UNIT = [`test/unit/**/!(${SLOW_UNIT}).test.ts`];
/** Tests that need Chromium or install packages. */
const TOOLCHAIN = ['test/browser/**/*.test.ts', 'test/consumer/*.test.ts', 'test/compat/install.test.ts'];
const POSTGRES = ['test/postgres/**/*.test.ts'];
const PULSAR = ['test/integration/**/*.test.ts', 'test/conformance/{wire,pulsar}.test.ts'];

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
    // Files share the modules that their worker has loaded, which saves a third of the time. A test must therefore undo
    // whatever it registers for the whole process.
    isolate: false,
    projects: [
      { extends: true, test: { name: 'unit', include: UNIT } },
      {
        extends: true,
        test: {
          name: 'framework',
          include: ['test/**/*.test.ts', 'examples/**/*.test.ts'],
          exclude: ['**/node_modules/**', ...UNIT, ...TOOLCHAIN, ...POSTGRES, ...PULSAR],
        },
      },
      { extends: true, test: { name: 'toolchain', include: TOOLCHAIN } },
      {
        extends: true,
        test: {
          name: 'postgres',
          include: POSTGRES,
          globalSetup: [at('./test/support/servers/postgres/global-setup.ts')],
        },
      },
      {
        extends: true,
        test: {
          name: 'integration',
          include: PULSAR,
          globalSetup: [at('./test/support/servers/real-pulsar/global-setup.ts')],
          // These tests mostly wait for the broker. They run last, because brokers take memory and CPU from other tests.
          maxWorkers: 4,
          maxConcurrency: 12,
          sequence: { groupOrder: 1 },
          hookTimeout: 240_000,
        },
      },
    ],
    // The projects share source files, so each file is compiled once and cached.
    experimental: { fsModuleCache: true },
    coverage: { include: ['src/**/*.ts', 'decorators/*.ts'], reporter: ['text-summary', 'html'] },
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
