// Where the files of the package go. The entry points come from package.json.
import { readFileSync } from 'node:fs';
import { isAbsolute, join } from 'node:path';
import { ROOT } from '../step.mjs';

export const DIST = join(ROOT, 'dist');
export const COMMONJS = join(DIST, 'cjs');
/** The folder of shared chunks. `src/schemas/installed-codec.ts` relies on its depth. */
export const CHUNKS = 'src/chunks';
export const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));

/** @param {string} path */
const moduleName = (path) => path.replace(/^(\.\/)?dist\//, '').replace(/\.js$/, '');

/** Names such as `src/index`, relative to dist and without an extension. */
export const ENTRY_POINTS = Object.values(manifest.exports).flatMap(({ default: file }) =>
  file === undefined ? [] : [moduleName(file)],
);
export const PROGRAM_SOURCE = 'src/tools/cli/bin';
/** The CLI's modules, by their names in dist. `main` is separate, so that tests can call it without starting a process. */
export const CLI_SOURCE_BY_NAME = {
  [moduleName(manifest.bin.pulsework)]: PROGRAM_SOURCE,
  'src/cli/main': 'src/tools/cli/main',
};

/** @param {string} specifier */
export function isPackage(specifier) {
  return !specifier.startsWith('.') && !isAbsolute(specifier);
}
