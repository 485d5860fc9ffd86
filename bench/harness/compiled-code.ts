// Compiles the measured code to plain JavaScript, as users get it. A loader such as tsx adds a call to every closure
// to keep its name, which would slow down every message.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { buildSync } from 'esbuild';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
const SOURCES = ['src', 'decorators', 'bench'].map((folder) => `${folder}/**/*.ts`);
/** Inside the package, so that its dependencies are found. */
const CACHE = join(ROOT, 'node_modules', '.cache');

/** Compiles into a new folder, which is removed when this process exits. */
export function compiledCode(): string {
  mkdirSync(CACHE, { recursive: true });
  const outdir = mkdtempSync(join(CACHE, 'pulsework-bench-'));
  process.once('exit', () => rmSync(outdir, { recursive: true, force: true }));
  process.once('SIGINT', () => process.exit(130));
  writeFileSync(join(outdir, 'package.json'), '{ "type": "module" }\n');
  buildSync({ absWorkingDir: ROOT, entryPoints: SOURCES, outbase: ROOT, outdir, target: 'es2022', logLevel: 'error' });
  return outdir;
}
