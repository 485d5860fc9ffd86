// Loads the package from this checkout, or from the built checkout that PULSEWORK_BENCH_OTHER_BUILD names.
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Core from '../../src/index.js';
import type * as Postgres from '../../src/postgres.js';
import type * as Wire from '../../src/wire.js';
import type * as Workflow from '../../src/workflow.js';

export type Build = 'this build' | 'other build';

interface EntryPoints {
  readonly index: typeof Core;
  readonly postgres: typeof Postgres;
  readonly wire: typeof Wire;
  readonly workflow: typeof Workflow;
}

const OTHER_BUILD = 'PULSEWORK_BENCH_OTHER_BUILD';

/** Use as `Variant.unavailable`. */
export function otherBuildProblem(): string | undefined {
  return process.env[OTHER_BUILD] === undefined ? `${OTHER_BUILD} is not set` : undefined;
}

export function loadEntryPoint<Name extends keyof EntryPoints>(name: Name, build: Build): Promise<EntryPoints[Name]> {
  const other = pathToFileURL(resolve(process.env[OTHER_BUILD] ?? '', 'dist', 'src', `${name}.js`)).href;
  return import(build === 'this build' ? `../../src/${name}.js` : other) as Promise<EntryPoints[Name]>;
}
