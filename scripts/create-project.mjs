// `npm run create -- FOLDER`: packs this checkout into a new folder, and creates a project there that depends on it.
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import process from 'node:process';
import { ROOT } from './step.mjs';

/** @param {string} message */
function fail(message, exitCode = 1) {
  console.error(`error: ${message}`);
  return process.exit(exitCode);
}

const [given = '', ...surplus] = process.argv.slice(2);
if (given === '' || given.startsWith('-') || surplus.length > 0) fail('usage: npm run create -- FOLDER', 2);
// npm starts scripts in the checkout, wherever the user typed the command.
const cwd = process.env['INIT_CWD'] ?? process.cwd();
const folder = resolve(cwd, given);
if (existsSync(folder) && (!statSync(folder).isDirectory() || readdirSync(folder).length > 0)) {
  fail(`${given} is not an empty folder; choose another name`, 2);
}

if (!existsSync(join(ROOT, 'node_modules'))) {
  // npm is a script on Windows, so it needs a shell.
  const install = spawnSync('npm ci --ignore-scripts', { cwd: ROOT, shell: true, stdio: 'inherit' });
  if (install.status !== 0) fail('"npm ci" failed');
}
const pack = spawnSync(process.execPath, [join(ROOT, 'scripts/pack.mjs'), folder], { stdio: 'inherit' });
if (pack.status !== 0) fail('"npm run tarball" failed');
const [tarball] = readdirSync(folder);
writeFileSync(join(folder, 'package.json'), JSON.stringify({ dependencies: { pulsework: `file:${tarball}` } }));
const init = [join(ROOT, 'dist/src/cli/bin.js'), 'init', given, '--install'];
process.exitCode = spawnSync(process.execPath, init, { cwd, stdio: 'inherit' }).status ?? 1;
