// Bundles the dashboard's browser code in memory, with the licences of the libraries in it.
import { readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { build } from 'esbuild';
import { ROOT } from './step.mjs';

const read = (...path) => readFileSync(join(ROOT, ...path), 'utf8');

/** @returns {Promise<Record<string, string>>} the text of each file, by name */
export async function bundleAssets() {
  const { outputFiles, metafile } = await build({
    absWorkingDir: ROOT,
    entryPoints: { app: 'dashboard-ui/main.tsx' },
    outdir: 'assets',
    write: false,
    bundle: true,
    minify: true,
    metafile: true,
    format: 'esm',
    target: 'es2022',
    legalComments: 'none',
    banner: { js: '/* Third-party licences: licenses.txt */' },
  });
  return {
    ...Object.fromEntries(outputFiles.map(({ path, text }) => [basename(path), text])),
    'index.html': read('dashboard-ui/index.html'),
    'icon.svg': read('dashboard-ui/icon.svg'),
    'licenses.txt': licenceNotices(Object.keys(metafile.inputs)),
  };
}

/** @param {string[]} inputs */
function licenceNotices(inputs) {
  const names = new Set(inputs.flatMap((path) => /.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(path)?.[1] ?? []));
  const notices = [];
  for (const name of names) {
    const { version, dependencies = {} } = JSON.parse(read('node_modules', name, 'package.json'));
    // A library's own build may contain its dependencies.
    for (const dependency of Object.keys(dependencies)) names.add(dependency);
    notices.push(`${name} ${version}\n\n${read('node_modules', name, 'LICENSE').trim()}\n`);
  }
  return notices.sort().join('\n\n');
}
