// The summary that `pulsework rehearse` prints below its findings.
import { expect, it } from 'vitest';
import type { Output } from '../../../src/cli/output.js';
import { printRehearsal } from '../../../src/cli/rehearsal-output.js';

function printed(ok: boolean, statuses: readonly string[], completedRuns = 0): string[] {
  const lines: string[] = [];
  const findings = statuses.map((status) => ({ status, check: 'workflows', message: 'text' }));
  const checked = { runs: 1, completedRuns, schedules: 0, schemas: 0, subscriptions: 0, topics: [] };
  const out: Pick<Output, 'printLine'> = { printLine: (line?: string) => void lines.push(line ?? '') };
  printRehearsal(out as Output, { ok, findings, checked } as never);
  return lines;
}

it.each([
  [true, [], 'These checks found no harm.'],
  [true, ['info'], 'These checks found no harm.'],
  [true, ['warning', 'info'], 'These checks found no certain harm. Read the warnings before you deploy.'],
  [false, ['error', 'unchecked'], 'This release is not safe to deploy.'],
  [false, ['unchecked', 'warning'], 'Some checks could not be made, so this release is not known to be safe.'],
  [false, ['warning'], 'This release has warnings. Remove their causes, or accept each one with --accept.'],
])('a rehearsal with ok: %s and the findings %j ends with "%s"', (ok, statuses, verdict) => {
  expect(printed(ok, statuses).at(-1)).toBe(verdict);
});

it.each([
  [0, []],
  [1, ['Replayed 1 completed run to see what awaits the unfinished ones.']],
])('a rehearsal that has replayed %i completed runs prints %j', (count, lines) => {
  expect(printed(true, [], count).slice(1, -1)).toEqual(lines);
});
