// Test files share a process. This setup file undoes the settings with which one file would slow down or change later ones.
import { setFlagsFromString } from 'node:v8';
import { afterAll } from 'vitest';
import { systemGlobalGuard } from '../../src/system/determinism/global-guard.js';
import './windows-cleanup.js';

// Some commands call `limitHeapGrowth`.
afterAll(() => setFlagsFromString('--heap-growing-percent=0'));

// A worker that a test never closes keeps the globals wrapped, which would hide whether a later worker restores them.
// oxlint-disable-next-line typescript/unbound-method -- it does not use `this`
const { install } = systemGlobalGuard;
const uninstalls: (() => void)[] = [];
systemGlobalGuard.install = () => {
  const uninstall = install();
  uninstalls.push(uninstall);
  return uninstall;
};
afterAll(() => {
  for (const uninstall of uninstalls) uninstall();
  systemGlobalGuard.install = install;
});
