// Histories in journal format 1 replay as they were recorded, and then continue.
import { readFileSync } from 'node:fs';
import { defineWorkflow, type ExtendedFlow, type WorkflowHistory } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import {
  JOURNAL_FORMAT_VERSION,
  createFormatVersionEntry,
  readFormatVersion,
} from '../../../src/core/formats/workflow-journal.js';
import { eventually, onEveryStore, type Fleet } from '../../support/workflow/every-store.js';
import { FORMAT_1_WORKFLOWS } from '../../support/workflow/format-1-workflows.js';

const file = new URL('../../support/workflow/format-1-histories.json', import.meta.url);
const histories = JSON.parse(readFileSync(file, 'utf8')) as WorkflowHistory[];
const definitions = Object.entries<(flow: ExtendedFlow) => Promise<unknown>>(FORMAT_1_WORKFLOWS).map(([name, run]) =>
  defineWorkflow({ name, version: 1, input: z.null(), run }),
);

async function workerWith(fleet: Fleet, stored: readonly WorkflowHistory[]) {
  const store = fleet.newStore();
  const nowMs = Date.now();
  await store.open();
  for (const {
    record: { name, id, seed },
    journal: entries,
  } of stored) {
    await store.start({ name, id }, { version: 1, input: null, seed, attributes: {} }, nowMs);
    const { epoch = 0, writeVersion = 0 } =
      (await store.acquire({ name, id }, { owner: 'old', nowMs, leaseMs: 600_000 })) ?? {};
    const state = { change: { status: 'running', waits: [] }, release: { seen: 0, wakeMs: nowMs } } as const;
    await store.write(
      { name, id },
      { epoch, expectedVersion: writeVersion, nowMs, entries, consumed: [], outgoing: [], ...state },
    );
  }
  const { workflows } = await fleet.worker(definitions, { store });
  await store.close();
  return workflows;
}

onEveryStore('format 1 histories keep their results and are upgraded only when necessary', async (fleet) => {
  const workflows = await workerWith(fleet, histories);
  const ends: Record<string, unknown> = {};
  for (const { name } of definitions) {
    const handle = workflows.handle(name, '1');
    if (name !== 'billing') await handle.signal('go');
    const result = await handle.result().catch((error: unknown) => (error as { code: string }).code);
    ends[name] = {
      result,
      markers: (await handle.history()).journal.flatMap((entry) => readFormatVersion(entry) ?? []),
    };
  }

  expect(ends).toEqual({
    keys: { result: 'keys/1/1/1', markers: [] },
    patches: { result: [false, true, true, true], markers: [] },
    race: { result: 'sent', markers: [] },
    dates: { result: ['failed', new Date(2)], markers: [2] },
    rerun: { result: 2, markers: [2] },
    billing: { result: 'WORKFLOW_CANCELLED', markers: [2] },
  });
});

onEveryStore('a journal in a newer format is left to newer workers', async (fleet) => {
  const newer = histories.slice(0, 1).map((history) => ({
    ...history,
    journal: [...history.journal, createFormatVersionEntry(JOURNAL_FORMAT_VERSION + 1, 0)],
  }));
  const workflows = await workerWith(fleet, newer);

  await eventually(async () => (await workflows.describe('keys', '1'))?.waits.at(-1)?.name).toBe(
    `a worker that knows journal format ${JOURNAL_FORMAT_VERSION + 1}`,
  );
  expect(await workflows.describe('keys', '1')).toMatchObject({ status: 'running' });
});
