// The values of a run that its text timeline leaves out.
import type { WorkflowHistory } from '../../../workflow/client/workflow-handle.js';
import { itemsOfKind, type InboxItem } from '../../../workflow/storage/events/inbox-item.js';
import { buildWorkflowSpans } from './spans.js';
import { noteOf } from '../../../core/formats/workflow-journal.js';
import { withNotedStarts } from '../../../workflow/storage/internal/waiting-starts.js';

/** The values are in their stored form. */
export interface RunDetails {
  readonly stepResults: readonly { readonly name: string; readonly value: unknown }[];
  readonly unreadSignals: readonly { readonly name: string; readonly payload: unknown }[];
}

/** The unread signals of an unfinished run are in its inbox. A run notes them in its journal when it ends. */
export function runDetailsOf(history: WorkflowHistory, inbox: readonly InboxItem[]): RunDetails {
  const { journal } = withNotedStarts({ ...history, inbox: [] });
  const noted = journal.map(noteOf).flatMap((note) => (note?.kind === 'unread' ? note.signals : []));
  const signals = new Map([...noted, ...itemsOfKind(inbox, 'signal')].map((each) => [each.eventId, each]));
  return {
    stepResults: buildWorkflowSpans(history)
      .filter(({ kind, value }) => kind === 'step' && value !== undefined)
      .map(({ name, value }) => ({ name, value })),
    unreadSignals: [...signals.values()].map(({ name, payload }) => ({ name, payload })),
  };
}
