import { expect } from 'vitest';
import { releasedReport, resumeStoredData } from '../compat/stored-data.js';
import { test } from '../support/servers/postgres/postgres-test.js';

test('finishes the work that the release left in PostgreSQL', { timeout: 120_000 }, async ({ postgres }) => {
  expect(await resumeStoredData(postgres)).toMatchObject(releasedReport('postgres'));
});
