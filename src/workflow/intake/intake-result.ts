// What became of an event that was given to the store.
import type { EventMessage } from '../events/event-message.js';

export interface StoredResult {
  readonly kind: 'stored';
  /** `replaced`: the event names a run that no longer exists. `unfinished`: a replay has to wait for the end of a run. */
  readonly ignoreReason?: 'exists' | 'ended' | 'replaced' | 'unfinished' | undefined;
  /** The workflow has received this event before. */
  readonly isRepeat?: true | undefined;
  /** For a start: the `startId` of the run that took it, if that is known. */
  readonly startId?: string | undefined;
}

/** `stored` includes duplicates and events that come too late. `unknown` means that the workflow does not exist. */
export type IntakeResult =
  | StoredResult
  | { readonly kind: 'unknown' }
  /** `isLate`: the run of a trigger's cancellation has ended without one. */
  | { readonly kind: 'invalid'; readonly error: Error; readonly isLate?: true | undefined }
  | { readonly kind: 'reply'; readonly parent: string; readonly reply: EventMessage };

export const STORED_RESULT: StoredResult = { kind: 'stored' };
