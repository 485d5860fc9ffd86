// Bundles the compiled modules, because Node spends more time on finding and linking files than on running them. Nothing is
// minified, and a chunk is named after its contents, so stack traces are readable without source maps.
import { realpathSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { build as convert } from 'esbuild';
import { build } from 'rolldown';
import {
  CHUNKS,
  CLI_SOURCE_BY_NAME,
  COMMONJS,
  DIST,
  ENTRY_POINTS,
  PROGRAM_SOURCE,
  isPackage,
} from './package-layout.mjs';

/** @param {string} compiled the compiler's output folder */
export async function bundleCode(compiled) {
  const sources = [...ENTRY_POINTS.map((name) => [name, name]), ...Object.entries(CLI_SOURCE_BY_NAME)];
  const { output } = await build({
    cwd: compiled,
    input: Object.fromEntries(sources.map(([name, source]) => [name, `./${source}.js`])),
    external: isPackage,
    platform: 'node',
    preserveEntrySignatures: 'strict',
    treeshake: { moduleSideEffects: false },
    output: {
      dir: DIST,
      chunkFileNames: `${CHUNKS}/[name].js`,
      codeSplitting: { groups: sharedChunks(compiled) },
      minifyInternalExports: false,
      // Classes with equal names keep them: logs and dead letters show the class of an error.
      keepNames: true,
      // Editors read docstrings from the declarations.
      comments: { jsdoc: false },
    },
  });
  await emitCommonJs(libraryChunks(output).map((file) => join(DIST, file)));
}

/**
 * Every application loads all of `pulsework`, which the bundler would split into dozens of files, one for each set of
 * entry points and commands that share a module. The part that the CLI needs before it loads a command stays apart.
 * @param {string} compiled
 * @returns {import('rolldown').CodeSplittingGroup[]}
 */
function sharedChunks(compiled) {
  /** @type {Map<string, Set<string>>} */
  const importsByEntry = new Map();
  /** @type {(entry: string, id: string, context: import('rolldown').ChunkingContext) => boolean} */
  const loads = (entry, id, context) => {
    if (!importsByEntry.has(entry)) importsByEntry.set(entry, staticImports(join(compiled, `${entry}.js`), context));
    return importsByEntry.get(entry).has(id);
  };
  // The first group that matches takes the module.
  return Object.entries({ base: ['src/index', PROGRAM_SOURCE], runtime: ['src/index'] }).map(([name, entries]) => ({
    debugName: name,
    name: (id, context) => (entries.every((entry) => loads(entry, id, context)) ? name : null),
  }));
}

/**
 * The modules that load with an entry module, without that module.
 * @param {string} path
 * @param {import('rolldown').ChunkingContext} context
 */
function staticImports(path, context) {
  const ids = new Set(context.getModuleInfo(realpathSync(path)).importedIds);
  for (const id of ids) for (const imported of context.getModuleInfo(id)?.importedIds ?? []) ids.add(imported);
  return ids;
}

/**
 * The chunks that an entry point can load. The rest belongs to the CLI, which only Node runs.
 * @param {readonly import('rolldown').OutputChunk[]} chunks
 */
function libraryChunks(chunks) {
  const byFile = new Map(chunks.map((chunk) => [chunk.fileName, chunk]));
  const reachable = new Set(ENTRY_POINTS.map((name) => `${name}.js`));
  for (const file of reachable) {
    const { imports, dynamicImports } = byFile.get(file);
    for (const imported of [...imports, ...dynamicImports]) if (byFile.has(imported)) reachable.add(imported);
  }
  return [...reachable];
}

/** @param {string[]} modules */
async function emitCommonJs(modules) {
  await convert({
    entryPoints: modules,
    outbase: DIST,
    outdir: COMMONJS,
    format: 'cjs',
    platform: 'node',
    // Jest rejects import() unless Node runs with an experimental flag.
    supported: { 'dynamic-import': false },
    logOverride: { 'empty-import-meta': 'error' },
  });
  writeFileSync(join(COMMONJS, 'package.json'), '{ "type": "commonjs", "sideEffects": false }\n');
}
