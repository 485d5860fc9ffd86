// A test's name and folder decide which runs include it. A wrong name must fail here, or the test would never run.
import { basename, dirname } from 'node:path';
import { expect, it } from 'vitest';
import { SETTLED_TESTS } from '../../scripts/settled-tests.js';
import { SLOWEST_TESTS } from '../../scripts/slowest-tests.js';
import { PROJECTS_BY_SUFFIX, type Suffix } from '../../scripts/test-names.js';
import { repositoryFiles, textOf } from './source-files.js';

interface Need {
  /** The code that only a test with this need uses, in its own file or in a file that it imports. */
  readonly sign: RegExp;
  readonly suffixes: readonly Suffix[];
}

const NEEDS: Readonly<Record<string, Need>> = {
  'every store': {
    sign: /\b(?:onEveryStore|inVirtualTime)\b[^;]*\/(?:every-store|virtual-fleet)\.js'/,
    suffixes: ['stores'],
  },
  PostgreSQL: { sign: /\btest\b[^;']*'[^']*\/postgres-test\.js'/, suffixes: ['postgres', 'stores'] },
  'a PostgreSQL server of its own': {
    sign: /\/postgres-(?:for-test|server)\.js'/,
    suffixes: ['postgres', 'stores', 'pulsar'],
  },
  Pulsar: { sign: /\/(?:integration|addon)-test\.js'/, suffixes: ['pulsar'] },
  Prometheus: { sign: /\/servers\/prometheus\.js'/, suffixes: ['prometheus', 'pulsar'] },
  Chromium: { sign: /\/(?:browser|chromium)\.js'/, suffixes: ['browser', 'pulsar'] },
  npm: { sign: /'npm',|\/consumer-lab\.js'/, suffixes: ['npm', 'pulsar'] },
  'a full run': { sign: /\/sample\.js'/, suffixes: ['sampled', 'long'] },
};
/** Without their need, these suffixes would run the same tests twice. */
const NEED_BY_SUFFIX: Readonly<Record<string, string>> = { stores: 'every store', sampled: 'a full run' };

/** Importing these is no sign by itself: they use a server or a sample only for a caller that asks. */
const NOT_FOLLOWED = /^test\/(?:campaign|support\/servers)\/|\/(?:every-store|virtual-fleet|story)\.ts$|^(?!test\/)/;

const GUIDE = textOf('docs/internals/tests.md');
const FOLDERS = [...GUIDE.matchAll(/^\| `(test\/[\w/-]+)` \|/gm)].map(([, folder]) => `${folder}/`);
const tests = repositoryFiles.filter((path) => !path.startsWith('test/consumer/projects/') && looksLikeTest(path));

function looksLikeTest(path: string): boolean {
  if (/\.(?:tests?|spec)\./.test(basename(path))) return true;
  return /^test\/.*\.ts$/.test(path) && /^(?:it|test|describe|onEveryStore|inVirtualTime)[.(]/m.test(textOf(path));
}

function textWithImports(path: string): string {
  const paths = new Set([path]);
  const texts: string[] = [];
  for (const each of paths) {
    const text = textOf(each);
    texts.push(text.replace(/^import type [^;]*;/gm, ''));
    for (const [, specifier] of texts.at(-1)!.matchAll(/ from '(\.[^']*)\.js';$/gm)) {
      const imported = new URL(`${specifier}.ts`, `file:///${each}`).pathname.slice(1);
      if (!NOT_FOLLOWED.test(imported) && repositoryFiles.includes(imported)) paths.add(imported);
    }
  }
  return texts.join('\n');
}

function problemsOf(path: string, text: string): string[] {
  const [, stem, suffix] = /^([^.]+)(?:\.([^.]+))?\.test\.ts$/.exec(basename(path)) ?? [];
  if (stem === undefined || (suffix !== undefined && !Object.hasOwn(PROJECTS_BY_SUFFIX, suffix))) {
    return [`${path}: no project runs a file with this name`];
  }
  if (![...FOLDERS, 'examples/'].some((folder) => path.startsWith(folder))) {
    return [`${path}: docs/internals/tests.md lists no such folder`];
  }

  const problems: string[] = [];
  for (const [name, { sign, suffixes }] of Object.entries(NEEDS)) {
    // The integration tests run every story in full.
    if (name === 'a full run' && path.startsWith('test/stories/') && suffix !== 'sampled') continue;
    const isNeeded = sign.test(text);
    if (isNeeded && !suffixes.some((each) => each === suffix)) {
      problems.push(`${path}: needs ${name}, so its name must end in .${suffixes[0]}.test.ts`);
    }
    if (!isNeeded && NEED_BY_SUFFIX[suffix ?? ''] === name) problems.push(`${path}: does not need ${name}`);
  }
  return problems;
}

it('each test file is in a listed folder, and its name says what it needs', () => {
  const others = tests.filter((path) => path !== 'test/architecture/test-names.test.ts');

  expect(others.length).toBeGreaterThan(500);
  expect(others.flatMap((path) => problemsOf(path, textWithImports(path)))).toEqual([]);
});

it.each([
  ['test/workflow/a.postgress.test.ts', '', 'no project runs'],
  ['test/workflow/a.long.pulsar.test.ts', '', 'no project runs'],
  ['test/workflow/a.spec.ts', '', 'no project runs'],
  ['test/workflow/a.test.mjs', '', 'no project runs'],
  ['test/misplaced/a.test.ts', '', 'no such folder'],
  ['src/a.test.ts', '', 'no such folder'],
  ['test/workflow/a.test.ts', "{ onEveryStore } from './every-store.js'", 'must end in .stores.test.ts'],
  ['test/workflow/a.postgres.test.ts', "{ inVirtualTime } from './virtual-fleet.js'", 'must end in .stores.test.ts'],
  ['test/stores/a.long.test.ts', "{ test } from '../postgres-test.js'", 'must end in .postgres.test.ts'],
  ['test/handlers/a.postgres.test.ts', "from '../integration-test.js'", 'must end in .pulsar.test.ts'],
  ['test/telemetry/a.long.test.ts', "from '../servers/prometheus.js'", 'must end in .prometheus.test.ts'],
  ['test/dashboard/a.test.ts', "from '../browser.js'", 'must end in .browser.test.ts'],
  ['test/handlers/a.test.ts', "from '../sample.js'", 'must end in .sampled.test.ts'],
  ['test/workflow/a.stores.test.ts', '', 'does not need every store'],
])('the check of test names rejects %s with the code "%s"', (path, text, problem) => {
  expect(problemsOf(path, text)).toEqual([expect.stringContaining(problem)]);
});

it('docs/internals/tests.md explains each suffix', () => {
  const explained = [...GUIDE.matchAll(/^\| `NAME\.(\w+)\.test\.ts` \|/gm)].map(([, suffix]) => suffix);

  expect(explained).toEqual(Object.keys(PROJECTS_BY_SUFFIX));
});

/** A sub-folder for one source file, command or view can have a single test, so the folder above it counts too. */
function sharesFolder(slow: string, quick: string): boolean {
  if (!/^test\/(?:unit\/[^/]+|cli|dashboard)\/.+\//.test(slow)) return dirname(quick) === dirname(slow);
  return quick.startsWith(`${dirname(dirname(slow))}/`);
}

it('each of the slowest files needs only Node, and `npm test` runs other tests of its folder', () => {
  const onNode = tests.filter((path) => !/\.(?:long|postgres|pulsar|prometheus|browser|npm)\.test\.ts$/.test(path));
  const quickTests = onNode.filter((path) => !SLOWEST_TESTS.includes(path));
  const hasQuickTests = (slow: string): boolean => quickTests.some((quick) => sharesFolder(slow, quick));

  expect(SLOWEST_TESTS.filter((path) => !onNode.includes(path) || !hasQuickTests(path))).toEqual([]);
});

it('each settled file is an integration test, and none checks compatibility', () => {
  const integrationTests = tests.filter((path) => /\.(?:sampled|long|postgres|pulsar|browser|npm)\.test\./.test(path));

  expect(SETTLED_TESTS.filter((path) => !integrationTests.includes(path))).toEqual([]);
  expect(SETTLED_TESTS.filter((path) => /^test\/(?:compat|workflow\/deploys)\//.test(path))).toEqual([]);
});
