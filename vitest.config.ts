import { readFileSync, readdirSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { defineConfig } from 'vitest/config';
import { LongestFirst } from './scripts/longest-first.js';

const at = (path: string): string => fileURLToPath(new URL(path, import.meta.url));

/** `npm test` runs these files of test/unit, but `test:unit` does not. */
const SLOW_UNIT = '*model|*fuzz|*programs|*limits|idle-checks';

// Tests are grouped by what they need. Every file that no list names needs only Node.
const UNIT = [`test/unit/**/!(${SLOW_UNIT}).test.ts`];
/** Tests that need Chromium or install packages. */
const TOOLCHAIN = ['test/browser/**/*.test.ts', 'test/consumer/*.test.ts', 'test/compat/install.test.ts'];
const POSTGRES = ['test/postgres/**/*.test.ts'];
const PULSAR = ['test/integration/**/*.test.ts', 'test/conformance/{wire,pulsar}.test.ts'];
/** Tests that need only Node, but are too slow for `npm test` and cannot be sampled. */
const LONG = [
  // These start processes or the compiler.
  'test/architecture/{examples,document-programs,no-globals,public-docstrings}.test.ts',
  'test/compat/{api,dashboard,programs,stored-data}.test.ts',
  'test/dashboard/demo.test.ts',
  'test/scenario/robustness/soak.test.ts',
  'test/types/compiler-errors.test.ts',
  'test/unit/broker/scale.test.ts',
  'test/unit/campaign/{main,otel-lines}.test.ts',
  'test/unit/cli/{dev-programs,environment,rehearse}.test.ts',
  'test/scenario/option-pairs{,-processes}.test.ts',
  'test/scenario/{workflow,embedded-transport}/*kills.test.ts',
  'test/unit/stores/*{kill,kills,processes}.test.ts',
  // These wait in real time.
  'test/conformance/dev-server.test.ts',
  'test/dashboard/{dead-letter-routes,worker-commands}.test.ts',
  'test/scenario/dev-server/publishes.test.ts',
  'test/unit/plugins/health-endpoint.test.ts',
  // These use sockets or files, or run many virtual hours.
  'test/stories/{connecting,dashboard,embedded-broker,podcast-publishing,scalable-topics,testing}.test.ts',
  // These generate hundreds of scenarios.
  'test/scenario/runtime/{crash-programs,ordering-model}.test.ts',
  'test/scenario/workflow/{generated-programs,large-limiters}.test.ts',
  // These roll out dozens of releases.
  'test/stories/{changing-*,rolling-out-limits,stopping-workflows,workflow-versioning}.test.ts',
  // These run a whole scenario for each fault.
  'test/scenario/robustness/injected-faults.test.ts',
  'test/{unit,scenario}/**/*crashes.test.ts',
  'test/unit/plugins/check-plugin.test.ts',
];
/** Tests that `npm test` runs on a sample, and the integration tests run in full. */
const SAMPLED = testsContaining(/\/support\/sample\.js/, ['test/unit', 'test/scenario', 'test/conformance']);
/** The integration tests run these stories again, and rehearse each deploy. */
const REHEARSED = testsContaining(/\.deploy\(/, ['test/stories']);
/** `npm test` runs the memory and SQLite variants of these tests, and the integration tests run the PostgreSQL variant. */
const EVERY_STORE = testsContaining(/\b(?:onEveryStore|inVirtualTime)\(/, ['test/postgres']);
const ONLY_POSTGRES = testsContaining(/^/, ['test/postgres']).filter((path) => !EVERY_STORE.includes(path));

function testsContaining(text: RegExp, folders: readonly string[]): string[] {
  return folders
    .flatMap((folder) =>
      readdirSync(at(folder), { recursive: true, encoding: 'utf8' }).map((path) => `${folder}/${path}`),
    )
    .filter((path) => path.endsWith('.test.ts') && text.test(readFileSync(at(path), 'utf8')))
    .map((path) => path.replaceAll('\\', '/'));
}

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
      { extends: true, test: { name: 'unit', include: UNIT, exclude: LONG } },
      {
        extends: true,
        test: {
          name: 'framework',
          include: ['test/**/*.test.ts', 'examples/**/*.test.ts'],
          exclude: ['**/node_modules/**', ...UNIT, ...TOOLCHAIN, ...ONLY_POSTGRES, ...PULSAR, ...LONG],
        },
      },
      {
        extends: true,
        test: { name: 'long', include: [...LONG, ...SAMPLED, ...REHEARSED], env: { PULSEWORK_FULL_SAMPLES: '1' } },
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
