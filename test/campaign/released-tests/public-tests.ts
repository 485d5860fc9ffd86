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

/** These read or instrument the files in `src`, which only forward here, or test an internal function directly. */
const SOURCE_CHECKS = [
  ['test/dashboard/server.test.ts', 'no other entry point'],
  ['test/postgres/workflow-upkeep.test.ts', 'a record can be removed while a worker holds its lease'],
  ['test/scenario/option-pairs.test.ts', 'every option declared in the source'],
  ['test/unit/broker/scale.test.ts', 'steps'],
] as const;

export function checksSource({ file, test }: { readonly file: string; readonly test: string }): boolean {
  return SOURCE_CHECKS.some(([path, title]) => path === file && test.includes(title));
}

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
