import { it } from 'vitest';
import { RELEASES, releasedReport, resumeStoredData } from './stored-data.js';

// Each service mostly waits in real time.
it.concurrent.for(RELEASES)(
  'a worker finishes the pending work that release %s stored in files and SQLite',
  async (release, { expect }) => {
    expect(await resumeStoredData(release)).toMatchObject(releasedReport(release, 'sqlite'));
  },
);
