// `npm run docs`: builds the manual and the API reference into one website in site/dist.
import { cpSync, statSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';
import { ROOT, runStep } from './step.mjs';

/** @param {string} path */
const changedAt = (path) => statSync(join(ROOT, 'site', path), { throwIfNoEntry: false })?.mtimeMs ?? 0;

async function buildManual() {
  const isInstalled = changedAt('node_modules/.package-lock.json') >= changedAt('package-lock.json');
  if (!isInstalled && !(await runStep('install', ['npm', '--prefix', 'site', 'ci', '--include=dev']))) return false;
  return runStep('manual', ['node', 'site/build.mjs']);
}

const results = await Promise.all([buildManual(), runStep('API', ['node', 'scripts/api-reference.mjs'])]);
if (results.every(Boolean)) {
  cpSync(join(ROOT, 'api-reference'), join(ROOT, 'site/dist/api'), { recursive: true });
  console.log('The website is in site/dist. Run `npm run docs:preview` to serve it.');
} else {
  process.exitCode = 1;
}
