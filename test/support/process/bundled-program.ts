// Bundles a TypeScript program into one JavaScript file, which starts five times faster than with a loader.
// Dependencies stay external, and so does Pulsework when the packed package is under test.
import { createHash } from 'node:crypto';
import { join, resolve } from 'node:path';
import process from 'node:process';
import { pathToFileURL } from 'node:url';
import { build, type Plugin } from 'esbuild';
import { INSTALLED_PROGRAM, PACKAGE_UNDER_TEST, resolveInPackage } from '../package/packed-package.js';
import { ROOT } from '../repository-root.js';

/** Inside the package, so that its dependencies are found. */
const FOLDER = join(ROOT, 'node_modules', '.cache', 'pulsework-programs');

const built = new Map<string, Promise<string>>();

/** @param program path from the root, or an absolute one. @returns the arguments for Node that run it. */
export async function bundledProgram(program: string, tsconfig?: string): Promise<readonly string[]> {
  // Failure fingerprints come from stack traces, so those must name the source files.
  return ['--enable-source-maps', await bundleOf(program, tsconfig)];
}

function bundleOf(program: string, tsconfig = join(ROOT, 'tsconfig.json')): Promise<string> {
  if (program === 'src/tools/cli/bin.ts' && INSTALLED_PROGRAM !== undefined) return Promise.resolve(INSTALLED_PROGRAM);
  const path = resolve(ROOT, program);
  const known = built.get(path);
  if (known !== undefined) return known;
  // The name includes the process id, because another process may be bundling the same program.
  const name = `${createHash('sha256').update(path).digest('hex').slice(0, 16)}-${process.pid}.mjs`;
  const bundling = bundle(path, join(FOLDER, name), tsconfig);
  built.set(path, bundling);
  return bundling;
}

function importFrom(packageFolder: string): Plugin {
  return {
    name: 'packed-package',
    setup: (bundler) =>
      bundler.onResolve({ filter: /^(?:pulsework|\.)/ }, ({ path, importer }) => {
        const file = resolveInPackage(packageFolder, path, importer);
        return file === undefined ? undefined : { path: pathToFileURL(file).href, external: true };
      }),
  };
}

async function bundle(path: string, outfile: string, tsconfig: string): Promise<string> {
  await build({
    entryPoints: [path],
    outfile,
    tsconfig,
    bundle: true,
    platform: 'node',
    format: 'esm',
    target: 'node26',
    packages: 'external',
    plugins: PACKAGE_UNDER_TEST === undefined ? [] : [importFrom(PACKAGE_UNDER_TEST)],
    // Names of error classes are printed, and two classes may have one name.
    keepNames: true,
    // Node reads the map at every start, so it stays small and outside the code.
    sourcemap: 'linked',
    sourcesContent: false,
    // Lets the program find files relative to its source.
    define: { 'import.meta.url': JSON.stringify(pathToFileURL(path).href) },
    logLevel: 'silent',
  });
  return outfile;
}
