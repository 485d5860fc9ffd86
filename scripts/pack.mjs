// `npm run tarball -- [FOLDER]`: builds the package and packs it without its scripts.
//
// An install from git needs the checkout's `prepare` script. In a tarball, npm 12 warns about that script or rejects it.
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import process from 'node:process';
import { ROOT } from './step.mjs';

const CHECKOUT_FIELDS = ['scripts', '//', 'devDependencies', 'overrides', 'allowScripts'];
/** npm packs these although `files` does not list them. */
const IMPLICIT_FILES = ['README.md', 'LICENSE'];

/**
 * Prints the tarball's name last.
 * @param {string} destination
 * @returns the exit code
 */
function pack(destination) {
  const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
  const published = Object.fromEntries(Object.entries(manifest).filter(([field]) => !CHECKOUT_FIELDS.includes(field)));
  const copy = mkdtempSync(join(tmpdir(), 'pulsework-pack-'));
  try {
    for (const name of [...manifest.files, ...IMPLICIT_FILES]) {
      cpSync(join(ROOT, name), join(copy, name), { recursive: true });
    }
    writeFileSync(join(copy, 'package.json'), `${JSON.stringify(published, undefined, 2)}\n`);
    mkdirSync(destination, { recursive: true });
    // npm is a script on Windows, so it needs a shell. A variable passes the folder without any quoting.
    const env = { ...process.env, npm_config_pack_destination: destination };
    return spawnSync('npm pack --loglevel=warn', { cwd: copy, env, shell: true, stdio: 'inherit' }).status ?? 1;
  } finally {
    rmSync(copy, { recursive: true, force: true });
  }
}

const folder = process.argv.at(2);
if (folder?.startsWith('-') || process.argv.length > 3) {
  console.error('error: usage: npm run tarball -- [FOLDER]');
  process.exit(2);
}
const build = spawnSync(process.execPath, [join(ROOT, 'scripts/build.mjs')], { cwd: ROOT, stdio: 'inherit' });
if (build.status !== 0) process.exit(1);
// npm starts scripts in the checkout, wherever the user typed the command.
process.exitCode = pack(folder === undefined ? ROOT : resolve(process.env['INIT_CWD'] ?? '', folder));
