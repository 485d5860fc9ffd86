// Selects the tests of a release that check what users can observe.
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';

/** These check the repository, the build, the test tools or the dashboard's markup. The conformance suites are source. */
const NOT_BEHAVIOUR =
  /^test\/(architecture|browser|campaign|compat|conformance|consumer|types|unit\/(bench|campaign))\//;
/** The tests in `test/unit/cli` call the command through an internal function. */
const COMPONENT_TEST = /^test\/unit\/(?!cli\/)/;
const SOURCE_IMPORT = /^import (?!type )([^;]*?) from '(?:\.\.\/)+(?:src|decorators)\/[^']*';/gm;
const SOURCE_MOCK = /vi\.(?:mock|doMock)\((?:import\()?'(?:\.\.\/)+(?:src|decorators)\//;

/** @param publicNames the values that the release's entry points export */
export function listPublicTests(release: string, publicNames: ReadonlySet<string>): string[] {
  return ['test', 'examples']
    .flatMap((folder) =>
      readdirSync(join(release, folder), { recursive: true, encoding: 'utf8' }).map((path) => `${folder}/${path}`),
    )
    .filter((path) => path.endsWith('.test.ts'))
    .filter((path) => isPublicTest(path, readFileSync(join(release, path), 'utf8'), publicNames));
}

/** A test of the whole product may use an internal helper. A component test that imports one is about that helper. */
export function isPublicTest(path: string, source: string, publicNames: ReadonlySet<string>): boolean {
  if (NOT_BEHAVIOUR.test(path) || SOURCE_MOCK.test(source)) return false;
  if (!COMPONENT_TEST.test(path)) return true;
  return [...source.matchAll(SOURCE_IMPORT)]
    .flatMap(([, clause = '']) => clause.split(/[{},]/).map((item) => item.trim().split(' ')[0]!))
    .every((name) => name === '' || name === 'type' || publicNames.has(name));
}
