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
export const PROGRAM = moduleName(manifest.bin.pulsework);
/**
 * The CLI's main function. It is a separate file, so that tests can call the packaged CLI without starting a process.
 */
export const COMMAND = 'src/tools/cli/main';

/** @param {string} specifier */
export function isPackage(specifier) {
  return !specifier.startsWith('.') && !isAbsolute(specifier);
}
