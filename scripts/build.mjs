// `npm run build`: compiles the ES modules into dist, then derives dist/cjs from them. `npm test` checks the types.
//
// Node and bundlers load the ES modules for both `import` and `require`, so a process has one copy of each class. The
// CommonJS code is for loaders that cannot require an ES module, such as Jest.
import { mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative, sep } from 'node:path';
import process from 'node:process';
import { build } from 'esbuild';
import { bundleAssets } from './dashboard-assets.mjs';
import { EMIT, ROOT, runStep } from './step.mjs';

const DIST = join(ROOT, 'dist');
const COMMONJS = join(DIST, 'cjs');
const SPECIFIER = /(?<=(?:from |import\()['"])[^'"]+/g;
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
  const texts = new Map(declarations.map((file) => [file, readFileSync(file, 'utf8')]));
  const kept = new Set([...entries, ...usersOfPeers(texts)]);
  for (const [file, text] of texts) {
    const moved = join(COMMONJS, relative(DIST, file));
    mkdirSync(dirname(moved), { recursive: true });
    writeFileSync(moved, text);
    const redirect = (path) =>
      !path.startsWith('.') || kept.has(declarationAt(file, path))
        ? path
        : relative(dirname(file), join(dirname(moved), path)).replaceAll(sep, '/');
    if (kept.has(file)) writeFileSync(file, text.replace(SPECIFIER, redirect));
    else rmSync(file);
  }
}

/**
 * The declarations that import a peer dependency, directly or not. They need a copy for each module system, because
 * the peer may have incompatible types for each.
 * @param {Map<string, string>} texts
 */
function usersOfPeers(texts) {
  const importers = (test) =>
    [...texts].flatMap(([file, text]) => (text.match(SPECIFIER)?.some((path) => test(path, file)) ? [file] : []));
  const peers = Object.keys(manifest.peerDependencies);
  const users = new Set(importers((path) => peers.some((peer) => `${path}/`.startsWith(`${peer}/`))));
  for (const user of users)
    for (const importer of importers((path, file) => declarationAt(file, path) === user)) users.add(importer);
  return users;
}

function declarationAt(importer, path) {
  return join(dirname(importer), path.replace(/\.js$/, '.d.ts'));
}

/** Assets inside a module need no file paths, so they also work from CommonJS and from a user's bundle. */
async function embedDashboardAssets() {
  const file = join(DIST, 'src/dashboard/http/assets.js');
  writeFileSync(file, `export async function loadAssets() {\n  return ${JSON.stringify(await bundleAssets())};\n}\n`);
  rmSync(`${file}.map`);
}

rmSync(DIST, { recursive: true, force: true });
if (await runStep('build', EMIT)) {
  await embedDashboardAssets();
  const files = readdirSync(DIST, { recursive: true, encoding: 'utf8' }).map((file) => join(DIST, file));
  await emitCommonJs(files.filter((file) => file.endsWith('.js')));
  shareDeclarations(files.filter((file) => file.endsWith('.d.ts')));
} else process.exitCode = 1;
