// The options of Node with which `pulsework dev` starts no worker ahead of time.
import { expect, it } from 'vitest';
import { allowsSpare } from '../../../../../src/tools/cli/dev/dev-spare.js';

it.each([
  '--import ./otel.mjs',
  '--enable-source-maps --import=./otel.mjs',
  '-r ./tracing.cjs',
  '"--require" ./tracing.cjs',
  '--experimental-loader ./hooks.mjs',
  '--inspect=9230',
  '--env-file-if-exists=.env.local',
  '--experimental-default-config-file',
])('%s rules out a spare', (options) => {
  expect(allowsSpare(['--no-warnings', options])).toBe(false);
});

it.each(['', '--max-old-space-size=512 --enable-source-maps', '--report-on-signal'])('"%s" allows one', (options) => {
  expect(allowsSpare([options])).toBe(true);
});
