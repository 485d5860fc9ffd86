// The summary that `pulsework rehearse` prints below its findings.
import { expect, it } from 'vitest';
import type { Output } from '../../../../src/tools/cli/output.js';
import { printRehearsal } from '../../../../src/tools/cli/rehearsal-output.js';
import type { RehearsalFinding } from '../../../../src/tools/operations/rehearse/base/types.js';

function printed(
  ok: boolean,
  statuses: readonly RehearsalFinding['status'][],
  completedRuns = 0,
  topics: Parameters<typeof printRehearsal>[1]['checked']['topics'] = [],
): string[] {
  const lines: string[] = [];
  const findings = statuses.map((status): RehearsalFinding => ({ status, check: 'workflows', message: 'text' }));
  const checked = { runs: 1, completedRuns, schedules: 0, schemas: 0, subscriptions: 0, topics };
  const out: Pick<Output, 'printLine'> = { printLine: (line?: string) => void lines.push(line ?? '') };
  printRehearsal(out as Output, { ok, findings, checked });
  return lines;
}

it.each<[string, boolean, RehearsalFinding['status'][], string]>([
  ['passes without findings', true, [], 'These checks found no harm.'],
  ['passes with a note', true, ['info'], 'These checks found no harm.'],
  [
    'passes with a warning',
    true,
    ['warning', 'info'],
    'These checks found no certain harm. Read the warnings before you deploy.',
  ],
  ['finds an error', false, ['error', 'unchecked'], 'This release is not safe to deploy.'],
  [
    'cannot make a check',
    false,
    ['unchecked', 'warning'],
    'Some checks could not be made, so this release is not known to be safe.',
  ],
  [
    'fails for a warning',
    false,
    ['warning'],
    'This release has warnings. Remove their causes, or accept each one with --accept.',
  ],
])('a rehearsal that %s says so in its last line', (_, ok, statuses, verdict) => {
  expect(printed(ok, statuses).at(-1)).toBe(verdict);
});

it.each([
  ['does not mention completed runs if it has replayed none', 0, []],
  [
    'says how many completed runs it has replayed',
    1,
    ['Replayed 1 completed run to see what awaits the unfinished ones.'],
  ],
])('a rehearsal %s', (_, count, lines) => {
  expect(printed(true, [], count).slice(1, -1)).toEqual(lines);
});

it.each([true, false])('a rehearsal says whether more messages may be waiting: %s', (hasMoreWaiting) => {
  const topics = [{ handler: 'billing', topic: 'orders', waiting: 2, hasMoreWaiting, recent: 0 }];

  expect(printed(true, [], 0, topics)[1]?.endsWith('More may be waiting.')).toBe(hasMoreWaiting);
});
