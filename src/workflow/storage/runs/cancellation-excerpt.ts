// The part of a run that tells whether it can be cancelled, and whether a cancellation may be on its way to its children.
import { hasIrreversibleWork } from '../../../core/formats/workflow-journal.js';
import type { TextMatch, WorkflowParent, WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import { workflowKeyString } from '../../events/workflow-ids.js';
import { decodeLeftChildren } from '../events/left-children.js';

/** Cancel events and entries, irreversible work, the starts of detached children, and the children of a replaced run. */
export const CANCELLATION_MATCHES: readonly TextMatch[] = [
  '"cancel"',
  '"cancelled"',
  '"hasIrreversibleWork"',
  '"start"',
  '"left"',
].map((contains) => ({ contains }));

export interface CancellationExcerpt {
  readonly run: number;
  readonly parent: WorkflowParent | undefined;
  readonly createdMs: number;
  /** When the latest cancellation was stored or took effect, or -Infinity. */
  readonly cancelledMs: number;
  readonly hasTimedOut: boolean;
  readonly hasIrreversibleWork: boolean;
  readonly detachedCommands: ReadonlySet<number>;
  /** When the previous run left each of its attached children, by `workflowKeyString`. */
  readonly leftMsByChild: ReadonlyMap<string, number>;
}

export function toCancellationExcerpt({ record, journal, inbox }: WorkflowSnapshot): CancellationExcerpt {
  const entry = journal.findLast(({ kind }) => kind === 'cancelled');
  const event = inbox.findLast(({ kind }) => kind === 'cancel');
  const left = inbox.map(decodeLeftChildren).find((each) => each !== undefined);
  return {
    run: record.run,
    parent: record.parent,
    createdMs: record.createdMs,
    cancelledMs: Math.max(entry?.atMs ?? -Infinity, event?.atMs ?? -Infinity),
    hasTimedOut: journal.some((each) => each.kind === 'cancelled' && each.timeoutMs !== undefined),
    hasIrreversibleWork: hasIrreversibleWork(journal),
    detachedCommands: new Set(
      journal.flatMap((each) => (each.kind === 'command' && each.awaits === 'start' ? each.at : [])),
    ),
    leftMsByChild: new Map(left?.children.map(({ key }) => [workflowKeyString(key), left.endedMs])),
  };
}
