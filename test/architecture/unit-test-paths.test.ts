// A unit test has the path of its source file, so that a maintainer finds either from the other.
import { dirname } from 'node:path/posix';
import { expect, it } from 'vitest';
import { repositoryFiles } from './source-files.js';

const UNIT = 'test/unit/';

/** The parent of each folder that `test/unit` mirrors and that is not in `src`. */
const PARENTS: Readonly<Record<string, string>> = { bench: '', decorators: '', campaign: 'test/' };

/** An entry point such as `src/workflow.ts` shares its name with a folder, and would match every test in that folder. */
const sources = new Set(repositoryFiles.filter((path) => dirname(path) !== 'src'));

function hasSource(test: string): boolean {
  const name = test.slice(UNIT.length).replace(/(\.\w+)?\.test\.ts$/, '');
  const [folder = ''] = name.split('/');
  const mirrored = `${PARENTS[folder] ?? 'src/'}${name}`;
  return sources.has(`${mirrored}.ts`) || sources.has(`${dirname(mirrored)}.ts`);
}

it('each unit test is PATH.test.ts or PATH/ASPECT.test.ts for a source file PATH.ts', () => {
  const tests = repositoryFiles.filter((path) => path.startsWith(UNIT) && path.endsWith('.test.ts'));

  expect(tests.length).toBeGreaterThan(400);
  expect(tests.filter((path) => !hasSource(path))).toEqual([]);
});

it.each([
  { test: 'core/base/errors.test.ts', isAccepted: true },
  { test: 'core/base/errors.long.test.ts', isAccepted: true },
  { test: 'core/base/errors/causes.test.ts', isAccepted: true },
  { test: 'bench/harness/report.test.ts', isAccepted: true },
  { test: 'decorators/inversify/scopes.test.ts', isAccepted: true },
  { test: 'campaign/schedule.test.ts', isAccepted: true },
  { test: 'core/errors.test.ts', isAccepted: false },
  { test: 'core/base/error-causes.test.ts', isAccepted: false },
  { test: 'core/base/errors/causes/nested.test.ts', isAccepted: false },
  { test: 'workflow/relay.test.ts', isAccepted: false },
])('the check of unit test paths answers $isAccepted for $test', ({ test, isAccepted }) => {
  expect(hasSource(`${UNIT}${test}`)).toBe(isAccepted);
});
