// The commands of the controller that makes sure that a start with options follows the end of a stopped run.
import type { MessageProperties } from '../../core/message/properties.js';
import type { WorkflowKey } from '../../ports/workflow-store.js';
import type { ActivationDependencies } from '../base/activation-dependencies.js';
import { sendCommand } from '../records/controller-commands.js';
import type { StartEvent } from '../events/event-message.js';

/** Followed by the workflow name. The record has the id of the workflow. */
export const NEXT_RUN_RECORD_PREFIX = 'pulsework/next-run/';

export type NextRunCommand = { readonly requestId: string } &
  /** Holds both halves of a replacement, before either reaches the workflow. */
  (
    | { readonly kind: 'replace'; readonly event: StartEvent; readonly context: MessageProperties | undefined }
    /** The start is in the workflow's inbox. */
    | { readonly kind: 'watch' }
  );

export interface NextRunState {
  /** Set while a start waits for the end of a run. */
  readonly sinceMs?: number | undefined;
}

export function sendNextRunCommand(
  { name, id }: WorkflowKey,
  command: NextRunCommand,
  deps: Pick<ActivationDependencies, 'store' | 'clock'>,
): Promise<void> {
  const event = { eventId: `${command.kind}/${command.requestId}`, command, nowMs: deps.clock.now() };
  const state: NextRunState = {};
  return deps.store('storing a workflow event', (store) =>
    sendCommand(store, { name: NEXT_RUN_RECORD_PREFIX + name, id }, event, { state }),
  );
}
