// Compiles the measured code to plain JavaScript, as users get it. A loader such as tsx adds a call to every closure
// to keep its name, which would slow down every message.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { buildSync } from 'esbuild';
import { OTHER_BUILD, OTHER_BUILD_FOLDER } from './builds.js';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
const PACKAGE_SOURCES = ['src/**/*.ts', 'decorators/**/*.ts'];
/** Inside the package, so that its dependencies are found. */
const CACHE = join(ROOT, 'node_modules', '.cache');

/** Compiles into a new folder, which is removed when this process exits. */
export function compiledCode(): string {
  mkdirSync(CACHE, { recursive: true });
  const outdir = mkdtempSync(join(CACHE, 'pulsework-bench-'));
  process.once('exit', () => rmSync(outdir, { recursive: true, force: true }));
  process.once('SIGINT', () => process.exit(130));
  writeFileSync(join(outdir, 'package.json'), '{ "type": "module" }\n');
  compile(ROOT, [...PACKAGE_SOURCES, 'bench/**/*.ts'], outdir);
  // Its `dist` is bundled, so it would differ from this build in more than its source.
  const other = process.env[OTHER_BUILD];
  if (other !== undefined) compile(resolve(other), PACKAGE_SOURCES, join(outdir, OTHER_BUILD_FOLDER));
  return outdir;
}

function compile(root: string, entryPoints: string[], outdir: string): void {
  buildSync({ absWorkingDir: root, entryPoints, outbase: root, outdir, target: 'es2025', logLevel: 'error' });
}
