// The lines of a timeline for the journal entries that belong to no command.
import { expect, it } from 'vitest';
import { workflowTimeline } from '../../../../../src/workflow.js';
import type { CommandEntry } from '../../../../../src/core/formats/workflow-journal.js';
import { builtRun, issued, marker } from '../../../../support/workflow/built-runs.js';

const signal = { kind: 'signal', name: 'go' } as const;

it.each<[string, Partial<CommandEntry>, string]>([
  ['a patch', { name: 'new-fee', turn: 0 }, 'patch "new-fee" | taken'],
  ['a rejected step', { rejectedStep: 'unlock' }, 'step "unlock" | rejected by the cancellation'],
  [
    'a rejected publish',
    { rejectedOperation: 'publish to "ended"' },
    'publish to "ended" | rejected by the cancellation',
  ],
  ['the chunks of a step', { streamed: { stream: 'log', step: 0 } }, 'stream "log" | written by step "charge"'],
  ['the chunks of the workflow', { streamed: { stream: 'log', turn: 0 } }, 'stream "log" | written by the workflow'],
  ['a step that asks again', { askingStep: 0 }, 'step "charge" | goes on, because its handler has begun'],
  ['an extended timeout', { extendedStep: 0, dueMs: 5_000 }, 'timeout extended | by 5 s after an outage'],
  [
    'a deadline that waits',
    { movedDeadline: { at: 0, dueMs: 5_000, hasBlockedChild: true } },
    'charge | waits, because a child is blocked',
  ],
  ['a received signal', { note: signal }, 'signal "go" | received'],
  ['a kept signal', { note: { ...signal, keptMs: 0 } }, 'signal "go" | kept from the earlier run'],
  [
    'a map item that has freed its slot',
    { note: { ...signal, freedItem: { map: 'call', ordinal: 0, index: 2 } } },
    'map "call" | the item at index 2 waits without a slot',
  ],
])('the timeline has a line for %s', (_, fields, line) => {
  const { record, journal } = builtRun('completed', [marker(), issued(0, 'step', 'charge'), marker(fields)]);
  const lines = workflowTimeline({ format: 'pulsework-workflow-history', v: 1, record, journal }).split('\n');

  expect(lines.slice(4).map((each) => each.trim().split(/ {2,}/).slice(1).join(' | '))).toEqual([line]);
});
