// The lines of a timeline for the journal entries that belong to no command.
import { expect, it } from 'vitest';
import { workflowTimeline } from '../../../../src/workflow.js';
import type { CommandEntry } from '../../../../src/core/records/workflow-journal.js';
import { builtRun, issued, marker } from '../../../support/workflow/built-runs.js';

const signal = { kind: 'signal', name: 'go' } as const;

it.each<[Partial<CommandEntry>, string]>([
  [{ name: 'new-fee', turn: 0 }, 'patch "new-fee" | taken'],
  [{ rejectedStep: 'unlock' }, 'step "unlock" | rejected by the cancellation'],
  [{ rejectedOperation: 'publish to "ended"' }, 'publish to "ended" | rejected by the cancellation'],
  [{ streamed: { stream: 'log', step: 0 } }, 'stream "log" | written by step "charge"'],
  [{ streamed: { stream: 'log', turn: 0 } }, 'stream "log" | written by the workflow'],
  [{ askingStep: 0 }, 'step "charge" | goes on, because its handler has begun'],
  [{ extendedStep: 0, dueMs: 5_000 }, 'timeout extended | by 5 s after an outage'],
  [{ note: signal }, 'signal "go" | received'],
  [{ note: { ...signal, keptMs: 0 } }, 'signal "go" | kept from the earlier run'],
  [
    { note: { ...signal, freedItem: { map: 'call', ordinal: 0, index: 2 } } },
    'map "call" | the item at index 2 waits without a slot',
  ],
])('the marker %j has the line %s', (fields, line) => {
  const { record, journal } = builtRun('completed', [marker(), issued(0, 'step', 'charge'), marker(fields)]);
  const lines = workflowTimeline({ format: 'pulsework-workflow-history', v: 1, record, journal }).split('\n');

  expect(lines.slice(4).map((each) => each.trim().split(/ {2,}/).slice(1).join(' | '))).toEqual([line]);
});
