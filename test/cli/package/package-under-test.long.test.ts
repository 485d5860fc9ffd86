// The packed projects would pass on the source too, so these tests check that they run the package.
import { join } from 'node:path';
import { PulseworkError, topic } from 'pulsework';
import { expect, it } from 'vitest';
import { PulseworkError as InternalError } from '../../../src/core/base/errors.js';
import { PACKAGE_UNDER_TEST } from '../../support/package/packed-package.js';
import { runCli } from '../../support/fixtures/run-cli.js';

const DIST = join(PACKAGE_UNDER_TEST!, 'dist');

it('an entry point comes from the package', () => {
  expect(() => topic('orders', { unknown: 1 } as never)).toThrow(
    expect.objectContaining({ stack: expect.stringContaining(DIST) }) as Error,
  );
});

it('the command comes from the package', async () => {
  const { stderr } = await runCli(['explain', '--config', 'missing.js'], { env: { PULSEWORK_LOG_LEVEL: 'debug' } });

  expect(stderr).toContain(DIST);
  expect(stderr).not.toMatch(/src.cli.\S*\.ts:/);
});

it('an internal module shares its classes with the package', () => {
  expect(InternalError).toBe(PulseworkError);
});
