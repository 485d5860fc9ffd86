// A worker loses its SQLite store while its step runs, and comes back after another worker has taken over.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { describe, it } from 'vitest';
import { PARTITIONS, expectNoOlderWrites } from '../../support/workflow/partition-cases.js';

describe('a SQLite workflow store shared by two workers', () => {
  it.each(PARTITIONS)(
    'accepts no write with an older lease epoch after a network partition (%s, reconnected %s)',
    async (partition, comesBack) => {
      const folder = mkdtempSync(join(tmpdir(), 'pulsework-partition-'));
      try {
        await expectNoOlderWrites(partition, comesBack, () =>
          sqliteWorkflowStore({ path: join(folder, 'workflows.db') }),
        );
      } finally {
        rmSync(folder, { recursive: true });
      }
    },
  );
});
