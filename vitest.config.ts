import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { defineConfig } from 'vitest/config';
import { LongestFirst } from './scripts/longest-first.js';
import { WITHOUT_SUFFIX, filesWithSuffixOf } from './scripts/test-names.js';

const at = (path: string): string => fileURLToPath(new URL(path, import.meta.url));

/** The quick tests of single components and commands. */
const UNIT = `test/{unit,cli}/**/${WITHOUT_SUFFIX}`;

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
    setupFiles: [at('./test/support/reset-process.ts')],
    // Tests in virtual time create short-lived objects at a high rate, so a larger young generation saves collections.
    execArgv: ['--max-semi-space-size=64'],
    projects: [
      { extends: true, test: { name: 'unit', include: [UNIT] } },
      {
        extends: true,
        test: {
          name: 'framework',
          include: [`{test,examples}/**/${WITHOUT_SUFFIX}`, ...filesWithSuffixOf('framework')],
          exclude: ['**/node_modules/**', UNIT],
        },
      },
      {
        extends: true,
        test: {
          name: 'long',
          // The stories run again, and rehearse each deploy.
          include: [...filesWithSuffixOf('long'), `test/stories/**/${WITHOUT_SUFFIX}`],
          env: { PULSEWORK_FULL_SAMPLES: '1' },
        },
      },
      { extends: true, test: { name: 'toolchain', include: filesWithSuffixOf('toolchain') } },
      {
        extends: true,
        test: {
          name: 'postgres',
          include: filesWithSuffixOf('postgres'),
          globalSetup: [at('./test/support/servers/postgres/global-setup.ts')],
        },
      },
      {
        extends: true,
        test: {
          name: 'integration',
          include: filesWithSuffixOf('integration'),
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
