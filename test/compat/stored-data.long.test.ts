import { expect, it } from 'vitest';
import { RELEASES, releasedReport, resumeStoredData } from './stored-data.js';

it.each(RELEASES)('a worker finishes the pending work that release %s stored in files and SQLite', async (release) => {
  expect(await resumeStoredData(release)).toMatchObject(releasedReport(release, 'sqlite'));
});
