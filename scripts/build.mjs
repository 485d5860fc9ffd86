// `npm run build`: compiles the ES modules into dist, then derives dist/cjs from them. `npm test` checks the types.
//
// Node and bundlers load the ES modules for both `import` and `require`, so a process has one copy of each class. The
// CommonJS code is for loaders that cannot require an ES module, such as Jest.
import { mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative, sep } from 'node:path';
import process from 'node:process';
import { build } from 'esbuild';
import { EMIT, ROOT, runStep } from './step.mjs';

const DIST = join(ROOT, 'dist');
const COMMONJS = join(DIST, 'cjs');
const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));

/** @param {string[]} modules */
async function emitCommonJs(modules) {
  const { bin = {} } = manifest;
  const programs = (typeof bin === 'string' ? [bin] : Object.values(bin)).map((path) => join(ROOT, path));
  await build({
    entryPoints: modules.filter((file) => !programs.includes(file)),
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

/**
 * Moves declarations to dist/cjs, where both module systems can import them. With two copies, an `Outcome` from a
 * CommonJS file would not be assignable to an `Outcome` in an ES module.
 * @param {string[]} declarations
 */
function shareDeclarations(declarations) {
  const entries = Object.values(manifest.exports).flatMap(({ types }) => (types ? [join(ROOT, types)] : []));
  for (const file of declarations) {
    const text = readFileSync(file, 'utf8');
    const moved = join(COMMONJS, relative(DIST, file));
    mkdirSync(dirname(moved), { recursive: true });
    writeFileSync(moved, text);
    const redirect = (path) => relative(dirname(file), join(dirname(moved), path)).replaceAll(sep, '/');
    if (entries.includes(file)) writeFileSync(file, text.replace(/(?<=(?:from |import\()['"])\.[^'"]+/g, redirect));
    else rmSync(file);
  }
}

rmSync(DIST, { recursive: true, force: true });
if (await runStep('build', EMIT)) {
  const files = readdirSync(DIST, { recursive: true, encoding: 'utf8' }).map((file) => join(DIST, file));
  await emitCommonJs(files.filter((file) => file.endsWith('.js')));
  shareDeclarations(files.filter((file) => file.endsWith('.d.ts')));
} else process.exitCode = 1;
