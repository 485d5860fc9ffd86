// The event with which a limiter offers a permit to a queued step. All its data is in its id, so it needs no codec, and
// release 2.0.0 consumes it without an effect.
import { ENGINE_SIGNAL_NAMES } from '../../../core/formats/engine-signals.js';
import type { WorkflowEvent } from '../../../ports/workflow/workflow-store.js';
import { createSeenIdEvent } from '../internal/waiting-starts.js';

const ID_PREFIX = 'pulsework/step-permit/';

export interface StepOffer {
  /** The id of the limiter's record. */
  readonly limiter: string;
  readonly id: string;
  /** From this time on, the limiter may give the permit to another step. */
  readonly expiresMs: number;
}

export function createStepOfferEvent({ limiter, id, expiresMs }: StepOffer): WorkflowEvent {
  return createSeenIdEvent(ID_PREFIX + JSON.stringify([limiter, id, expiresMs]));
}

export function decodeStepOffer({ name, eventId }: WorkflowEvent): StepOffer | undefined {
  if (name !== ENGINE_SIGNAL_NAMES.start || !eventId.startsWith(ID_PREFIX)) return undefined;
  const [limiter, id, expiresMs] = JSON.parse(eventId.slice(ID_PREFIX.length)) as [string, string, number];
  return { limiter, id, expiresMs };
}
