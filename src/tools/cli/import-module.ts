// Imports application code. TypeScript is compiled by the optional `tsx` package.
import { existsSync } from 'node:fs';
import Module, { createRequire } from 'node:module';
import { dirname, join, sep } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as TsxCommonJs from 'tsx/cjs/api';
import type * as TsxEsm from 'tsx/esm/api';
import { CliError, EXIT } from './exit-codes.js';
import { readManifest, type Manifest } from './manifest.js';

/**
 * Libraries with hundreds of ES modules that read no settings when they load and that OpenTelemetry does not
 * instrument, so it is safe to load them before the application's code. Inversify must follow reflect-metadata.
 */
const PRELOADED_PACKAGES = ['zod', 'reflect-metadata', 'inversify'];

const TYPESCRIPT_FILE_PATTERN = /\.[cm]?tsx?$/;

let typeScriptLoaderPromise: Promise<void> | undefined;

export async function importModule(path: string): Promise<Readonly<Record<string, unknown>>> {
  if (TYPESCRIPT_FILE_PATTERN.test(path)) {
    await (typeScriptLoaderPromise ??= registerTypeScript(path));
    // With tsx's hooks, a CommonJS file that is loaded by import() cannot require an ES module.
    if (isCommonJs(path)) return { default: createRequire(path)(path) as unknown };
  }
  return (await import(pathToFileURL(path).href)) as Readonly<Record<string, unknown>>;
}

/** Starts a program as `node` would, so that `require.main === module` holds in it. */
export async function runAsMainModule(path: string): Promise<void> {
  if (TYPESCRIPT_FILE_PATTERN.test(path)) await (typeScriptLoaderPromise ??= registerTypeScript(path));
  Module.runMain(path);
}

/**
 * Does the part of `importModule` that depends on no source file and no tsconfig.json.
 * @returns the dependencies that the module would load with `import`
 */
export async function prepareImport(path: string): Promise<readonly string[]> {
  if (TYPESCRIPT_FILE_PATTERN.test(path)) {
    await importTsx();
    // The first transformation starts a thread and a process, which tsx then uses.
    const esbuild = createRequire(import.meta.resolve('tsx'))('esbuild') as { transformSync(code: string): unknown };
    esbuild.transformSync('');
  }
  await preloadLibraries(path);
  return importedDependenciesOf(path);
}

function isCommonJs(path: string): boolean {
  if (/\.[cm][jt]s$/.test(path)) return /\.c[jt]s$/.test(path);
  return nearestManifest(dirname(path)).type !== 'module';
}

function nearestManifest(folder: string): Manifest {
  const isLast = existsSync(join(folder, 'package.json')) || folder === dirname(folder);
  return isLast ? readManifest(folder) : nearestManifest(dirname(folder));
}

/** A module costs three times as much to load once it has to pass through tsx's hooks. */
async function preloadLibraries(path: string): Promise<void> {
  await Promise.all([import('../../index.js'), import('../../operations.js')]);
  const dependencies = importedDependenciesOf(path);
  // If a package fails to load, the application's own import reports that.
  for (const name of PRELOADED_PACKAGES) if (dependencies.includes(name)) await import(name).catch(() => undefined);
}

/** `require` bypasses the hooks, and may select another build of a package. */
function importedDependenciesOf(path: string): readonly string[] {
  return isCommonJs(path) ? [] : Object.keys(nearestManifest(dirname(path)).dependencies ?? {});
}

function importTsx(): Promise<readonly [typeof TsxEsm, typeof TsxCommonJs]> {
  return Promise.all([import('tsx/esm/api'), import('tsx/cjs/api')]).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== 'ERR_MODULE_NOT_FOUND') throw error;
    throw new CliError(
      'loading TypeScript needs the tsx package; run "npm install tsx" or pass compiled files',
      EXIT.usage,
    );
  });
}

async function registerTypeScript(path: string): Promise<void> {
  const [esm, commonJs] = await importTsx();
  await preloadLibraries(path);
  // oxlint-disable-next-line typescript/no-deprecated -- tsx installs its CommonJS hook here
  const { extensions } = createRequire(path);
  const native = extensions['.js'];
  commonJs.register();
  const compiling = extensions['.js'];
  // tsx would convert required ES modules to CommonJS, which loads a second copy of Pulsework.
  extensions['.js'] = (module, file): unknown =>
    (file.includes(`${sep}node_modules${sep}`) && /\.[cm]?js$/.test(file) ? native : compiling)(module, file);
  esm.register();
}
