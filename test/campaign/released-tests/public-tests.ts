// Selects the tests of a release that check what users can observe.
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';

/** These check the repository, the build, the test tools or the dashboard's markup. The conformance suites are source. */
const NOT_BEHAVIOUR =
  /^test\/(architecture|campaign|compat|conformance|consumer|types|unit\/(bench|campaign))\/|\.(browser|npm)\.test\.ts$/;
const COMPONENT_TEST = /^test\/unit\//;
/** The campaign runs on the source, and such a test needs the files of the package. */
const NEEDS_PACKAGE = /PACKAGE_UNDER_TEST!|INSTALLED_PROGRAM \?\? ''/;
const SOURCE_IMPORT = /^import (?!type )([^;]*?) from '(?:\.\.\/)+(?:src|decorators)\/[^']*';/gm;
const SOURCE_MOCK = /vi\.(?:mock|doMock)\((?:import\()?'(?:\.\.\/)+(?:src|decorators)\//;

/**
 * These read or instrument the files in `src`, which only forward here, or test an internal function directly. Those in
 * `test/cli` compare this checkout's output with the release's manual and manifest.
 */
const SOURCE_CHECKS = [
  ['test/cli/commands.test.ts', 'its options are documented'],
  ['test/cli/help.test.ts', 'the command reference lists every command'],
  ['test/cli/init.test.ts', 'the getting-started guide contains'],
  ['test/cli/init.test.ts', 'depend on the same package versions'],
  ['test/cli/init.test.ts', 'the alerts of the observability guide'],
  ['test/dashboard/server.long.test.ts', 'no other entry point'],
  ['test/operations/rerun-warnings.test.ts', 'the warning '],
  ['test/operations/rerun-warnings.test.ts', 'that a search has found'],
  ['test/workflow/store/upkeep.stores.test.ts', 'a record can be removed while a worker holds its lease'],
  ['test/handlers/lifecycle/option-pairs.long.test.ts', 'every option declared in the source'],
  ['test/handlers/topics/replicated-subscriptions.test.ts', 'asks the broker for replication'],
  ['test/unit/broker/scale.long.test.ts', 'steps'],
  ['test/unit/core/base/errors-across-bundles.test.ts', "the other copy's class"],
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
  if (NOT_BEHAVIOUR.test(path) || SOURCE_MOCK.test(source) || NEEDS_PACKAGE.test(source)) return false;
  if (!COMPONENT_TEST.test(path)) return true;
  return [...source.matchAll(SOURCE_IMPORT)]
    .flatMap(([, clause = '']) => clause.split(/[{},]/).map((item) => item.trim().split(' ')[0]!))
    .every((name) => name === '' || name === 'type' || publicNames.has(name));
}
