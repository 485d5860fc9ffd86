import { expect, it } from 'vitest';
import { releasedReport, resumeStoredData } from './stored-data.js';

it('finishes the work that the release left in files and SQLite', { timeout: 120_000 }, async () => {
  expect(await resumeStoredData()).toMatchObject(releasedReport('sqlite'));
});
