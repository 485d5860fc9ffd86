import { mock } from 'node:test';

mock.timers.enable();
await import('./legacy/main.js');
