// Each case that the gate leaves out runs in the weekly `middle-releases` campaign.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it, vi } from 'vitest';
import { ROOT, repositoryFiles } from '../../architecture/source-files.js';
import { CHECKS } from '../../campaign/middle-releases/checks.js';
import { argumentsOf } from '../../campaign/schedule.js';
import { MIDDLE_RELEASES_VARIABLE, releasesToCheck } from '../../compat/releases-to-check.js';

afterEach(() => void vi.unstubAllEnvs());

it('the gate checks the oldest and the newest release, and the campaign checks the others', () => {
  const versions = ['1.0', '1.1', '1.2', '1.3'];

  expect(releasesToCheck(versions)).toEqual(['1.0', '1.3']);
  vi.stubEnv(MIDDLE_RELEASES_VARIABLE, '1');
  expect(releasesToCheck(versions)).toEqual(['1.1', '1.2']);
});

it('the weekly schedule runs every test file that leaves out releases', () => {
  const callers = repositoryFiles
    .filter((file) => file.endsWith('.test.ts') && file !== 'test/unit/campaign/middle-releases.test.ts')
    .filter((file) => readFileSync(join(ROOT, file), 'utf8').includes('releasesToCheck('));
  const scheduled = argumentsOf('weekly', 1)
    .filter(([name]) => name === 'middle-releases')
    .flatMap((args) => CHECKS[args[args.indexOf('--check') + 1]!]!.files);

  expect(scheduled.toSorted()).toEqual(callers.toSorted());
});
