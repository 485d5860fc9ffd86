// A worker that is parted from the store while its step runs, and comes back after another one has taken over: in memory and in SQLite.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { describe, it } from 'vitest';
import { PARTITIONS, expectNoOlderWrites } from '../../support/workflow/partition-cases.js';

describe('an in-memory workflow store shared by two workers', () => {
  it.each(PARTITIONS)(
    'accepts no write with an older lease epoch after a network partition (%s, reconnected %s)',
    async (partition, comesBack) => {
      const store = memoryWorkflowStore();
      await expectNoOlderWrites(partition, comesBack, () => store);
    },
  );
});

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
