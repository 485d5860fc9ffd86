import { expect } from 'vitest';
import { RELEASES, releasedReport, resumeStoredData } from '../compat/stored-data.js';
import { test } from '../support/servers/postgres/private-postgres.js';

for (const release of RELEASES) {
  test(`a worker finishes the pending work that release ${release} stored in PostgreSQL`, async ({ postgres }) => {
    expect(await resumeStoredData(release, postgres)).toMatchObject(releasedReport(release, 'postgres'));
  });
}
