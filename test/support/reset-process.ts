// Test files share a process. This setup file undoes the settings with which one file would slow down all later ones.
import { setFlagsFromString } from 'node:v8';
import { afterAll } from 'vitest';
import './windows-cleanup.js';

// Some commands call `limitHeapGrowth`.
afterAll(() => setFlagsFromString('--heap-growing-percent=0'));
