import { RELEASES, releasedReport, resumeStoredData } from '../compat/stored-data.js';
import { test } from '../support/servers/postgres/postgres-test.js';

// Each service mostly waits in real time.
test.concurrent.for(RELEASES)(
  'a worker finishes the pending work that release %s stored in PostgreSQL',
  async (release, { expect, postgres }) => {
    expect(await resumeStoredData(release, postgres)).toMatchObject(releasedReport(release, 'postgres'));
  },
);
