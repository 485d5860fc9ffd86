// Loads the package from this checkout, or from the checkout that PULSEWORK_BENCH_OTHER_BUILD names.
import type * as Decorators from '../../decorators/index.js';
import type * as Inversify from '../../decorators/inversify.js';
import type * as Avro from '../../src/avro.js';
import type * as Embedded from '../../src/embedded.js';
import type * as Core from '../../src/index.js';
import type * as Otel from '../../src/otel.js';
import type * as Postgres from '../../src/postgres.js';
import type * as Sqlite from '../../src/sqlite.js';
import type * as Wire from '../../src/wire.js';
import type * as Workflow from '../../src/workflow.js';
import type { Variant } from './variant.js';

export type Build = 'this build' | 'other build';

interface EntryPoints {
  readonly avro: typeof Avro;
  readonly embedded: typeof Embedded;
  readonly index: typeof Core;
  readonly otel: typeof Otel;
  readonly postgres: typeof Postgres;
  readonly sqlite: typeof Sqlite;
  readonly wire: typeof Wire;
  readonly workflow: typeof Workflow;
}

interface DecoratorEntryPoints {
  readonly index: typeof Decorators;
  readonly inversify: typeof Inversify;
}

export const OTHER_BUILD = 'PULSEWORK_BENCH_OTHER_BUILD';
/** Where the compiled code keeps the other checkout. */
export const OTHER_BUILD_FOLDER = 'other';

/** Use as `Variant.unavailable`. */
export function otherBuildProblem(): string | undefined {
  return process.env[OTHER_BUILD] === undefined ? `${OTHER_BUILD} is not set` : undefined;
}

export function loadEntryPoint<Name extends keyof EntryPoints>(name: Name, build: Build): Promise<EntryPoints[Name]> {
  return import(`../../${folderOf(build)}/src/${name}.js`) as Promise<EntryPoints[Name]>;
}

export function loadDecorators<Name extends keyof DecoratorEntryPoints>(
  name: Name,
  build: Build,
): Promise<DecoratorEntryPoints[Name]> {
  return import(`../../${folderOf(build)}/decorators/${name}.js`) as Promise<DecoratorEntryPoints[Name]>;
}

function folderOf(build: Build): string {
  return build === 'this build' ? '.' : OTHER_BUILD_FOLDER;
}

/** A variant, and the same variant on the other build, which is one more baseline for the first. */
export function onBothBuilds(variantOn: (build: Build) => Variant): readonly Variant[] {
  const own = variantOn('this build');
  const name = `other build, ${own.name}`;
  return [
    { ...own, otherBaselines: [...(own.otherBaselines ?? []), name] },
    { ...variantOn('other build'), name, unavailable: otherBuildProblem, otherBaselines: [] },
  ];
}
